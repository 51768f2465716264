// Package schedule publishes the ticks of topics with the setting schedule. Package timetable says when they are due.
//
// The leader of a topic's home publishes them, under the limits that hold for any client. The home's journal stores each
// tick together with the schedule's progress, and a handover carries that along. So whoever leads next, however much
// later, knows which tick of each entry came last, and publishes the latest one that was due since.
//
//	schedule.go  finds the topics that need a visit
//	visit.go     creates a topic, or says why no node can publish its ticks
//	publish.go   publishes them at the home
//	progress.go  what the home remembers
//	status.go    describes schedules for users
package schedule

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/clocks"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/homes"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/policies"
	"github.com/nsqmesh/nsqmesh/node/internal/timetable"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

const (
	// warnAfter is how long a tick may fail before that is logged. It is longer than a failover takes.
	warnAfter = 10 * time.Second

	// handoverPause is the time between two checks during a handover, so that the new home publishes a
	// tick before the next is due.
	handoverPause = 50 * time.Millisecond

	// checkJobs bounds the cost of routine checks of all jobs: they come a second later for each such
	// number of jobs.
	checkJobs = 200
)

// Options configures a Scheduler.
type Options struct {
	Broker   *queue.Broker
	Journals *durable.Journals
	Registry *registry.Registry
	Peers    *peers.Peers
	Policies *policies.Store
	Homes    *homes.Homes
	Clocks   *clocks.Watch
	Sidecar  bool

	// MaxMsgSize limits the body of a tick in bytes, unless it is 0.
	MaxMsgSize int64

	// Topic finds or creates a topic, as for a publisher.
	Topic func(name string) (*queue.Topic, error)

	// IsDoomed reports whether a delete that this node has yet to apply would remove new messages.
	IsDoomed func(topic, channel string) bool

	Log *slog.Logger
}

// Scheduler publishes the ticks of the topics whose homes this node leads.
type Scheduler struct {
	o Options

	// mu guards jobs with their contents, and visiting.
	mu sync.Mutex

	// jobs holds a job for each topic with a schedule, whichever node leads its home.
	jobs map[string]*job

	// visiting holds the topics whose visit is running. It is kept apart, because a visit may outlast
	// its job.
	visiting map[string]bool

	// Only Run uses what follows.

	// calmFrom and calmUntil bound the time, on the agreed clock, in which no job needs a visit unless
	// its policy, the journals or a home change. The end is a whole second, so that many changes share
	// a check of all jobs.
	calmFrom, calmUntil time.Time

	// led is the value of Journals.Led at the last check. When it changes, all jobs are checked.
	led any

	// unswept is set while a journal may have a schedule that has ended, and that closeEnded has yet
	// to mark so.
	unswept bool
}

// plan is one schedule of a topic, from when it is set until it is changed.
type plan struct {
	topic string

	// stored is the schedule as policies.Store.Schedule returns it, which may include starts.
	stored string

	table *timetable.Table

	// starts has for each entry when it was set or, for one in a config file, when this node first saw it.
	starts []time.Time
}

// job is a plan with the result of its last visit.
type job struct {
	plan

	// visited is the time of the last visit that left nothing to do, or zero.
	visited time.Time

	// next is the first tick after visited, or else after this node first saw the plan. It is zero if
	// all entries are off.
	next time.Time

	// home is the topic's part of its home at that visit, or zero if this node did not lead it. A
	// change calls for another visit.
	home durable.Part

	// tries counts the visits in a row that have left something to do.
	tries int

	// err says why a tick that is due is not published, or is nil.
	err error

	// failing is since when err has been set.
	failing time.Time

	// warned is set once the present failure has been logged.
	warned bool
}

// newJob returns the job for a topic's new schedule. old is that for the former one, or nil. An entry that both have
// keeps its start, and a tick of it that is overdue remains so.
func newJob(topic, stored string, table *timetable.Table, old *job, now time.Time) *job {
	j := &job{plan: plan{topic: topic, stored: stored, table: table}, next: table.Next(now)}
	for _, e := range table.Entries {
		start := e.Start
		if start.IsZero() || start.After(now) { // a clock that was fast must not hold the entry back
			start = now
		}
		if oldStart, goesOn := old.startOf(e); goesOn {
			start = oldStart
			if old.isDue(now) && !e.Next(old.next.Add(-time.Second)).After(now) {
				j.next, j.err, j.failing, j.warned = old.next, old.err, old.failing, old.warned
			}
		}
		j.starts = append(j.starts, start)
	}
	return j
}

// startOf returns the start of an entry, if the job is running it with the same stored start. j may be nil.
func (j *job) startOf(e timetable.Entry) (start time.Time, goesOn bool) {
	if j == nil || e.Off {
		return time.Time{}, false
	}
	for i, own := range j.table.Entries {
		if own.ID == e.ID && !own.Off && own.Start.Equal(e.Start) {
			return j.starts[i], true
		}
	}
	return time.Time{}, false
}

func (j *job) isDue(now time.Time) bool { return !j.next.IsZero() && !now.Before(j.next) }

// New returns a Scheduler.
func New(o Options) *Scheduler {
	return &Scheduler{o: o, jobs: map[string]*job{}, visiting: map[string]bool{}}
}

// Run publishes ticks until ctx is done. It begins after the first sync, so that it follows no outdated policy.
func (s *Scheduler) Run(ctx context.Context) {
	var visits sync.WaitGroup
	defer visits.Wait()
	changes := s.o.Policies.Watch()
	if !s.o.Broker.SyncedBefore(ctx.Done()) {
		return
	}
	changes.Add(s.o.Policies.Scheduled()...)
	// handedOver is when this node last had a part in the handover of a scheduled topic.
	var handedOver time.Time
	for {
		checked, now := s.o.Clocks.Checked(), s.o.Clocks.Agreed()
		if checked {
			s.check(changes.Take(), now, time.Since(handedOver) < 2*time.Second, &visits)
		}
		if slices.ContainsFunc(s.o.Journals.HiddenTopics(), func(topic string) bool { return s.o.Policies.Schedule(topic) != "" }) {
			handedOver = time.Now()
		}
		pause := time.Second
		if time.Since(handedOver) < time.Second {
			pause = handoverPause
		}
		select {
		case <-ctx.Done():
			return
		case <-changes.C():
		case <-time.After(min(secondAfter(now).Sub(s.o.Clocks.Agreed()), pause)):
		}
	}
}

func secondAfter(t time.Time) time.Time { return t.Truncate(time.Second).Add(time.Second) }

// check starts the visits that are due. It always considers the topics whose policies have changed. It
// skips the others if they are many, no tick is due, and no leadership or home has moved.
func (s *Scheduler) check(changed []string, now time.Time, handsOver bool, visits *sync.WaitGroup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.follow(changed, now)
	led := s.o.Journals.Led()
	topics := slices.Values(changed)
	isCalm := len(s.jobs) >= checkJobs && !now.Before(s.calmFrom) && now.Before(s.calmUntil)
	if !isCalm || handsOver || led != s.led {
		if s.unswept || led != s.led {
			s.unswept = !s.closeEnded(visits)
		}
		topics = maps.Keys(s.jobs)
		s.calmFrom, s.calmUntil = now, now.Truncate(time.Second).Add(time.Duration(len(s.jobs)/checkJobs)*time.Second)
	}
	s.led = led
	if s.unswept {
		s.calmUntil = secondAfter(now)
	}
	for topic := range topics {
		if j := s.jobs[topic]; j != nil {
			s.startVisit(j, now, visits)
		}
	}
}

// follow makes the jobs of some topics match their schedules. s.mu is held.
func (s *Scheduler) follow(topics []string, now time.Time) {
	for _, topic := range topics {
		stored := s.o.Policies.Schedule(topic)
		old := s.jobs[topic]
		if old != nil {
			if old.stored == stored {
				continue
			}
			delete(s.jobs, topic)
			s.unswept = s.unswept || stored == ""
		}
		if table, err := timetable.Parse(stored); err == nil {
			s.jobs[topic] = newJob(topic, stored, table, old, now)
		}
	}
}

// closeEnded records in the homes which schedules have ended, so that one which returns to a config file counts as new.
// It reports whether it has reached all. s.mu is held.
func (s *Scheduler) closeEnded(writes *sync.WaitGroup) (done bool) {
	done = true
	for topic, home := range s.o.Journals.Ticked {
		if s.jobs[topic] != nil {
			continue
		}
		switch p := parseProgress(home.TickNote()); {
		case p.plan == noPlan:
		case s.visiting[topic]:
			done = false
		default:
			home.SetTickNote(p.closed().String())
			writes.Go(func() { _ = home.Sync() }) // after a failure, the journal or its next leader writes it again
		}
	}
	return done
}

// startVisit starts a visit if a job may have something to do. Visits run apart, so that their ticks
// share writes, and a home without a quorum delays no other. s.mu is held.
func (s *Scheduler) startVisit(j *job, now time.Time, visits *sync.WaitGroup) {
	topic := j.topic
	t, home := s.ledHere(topic)
	due := j.isDue(now)
	clockWentBack := now.Before(j.visited)
	if s.visiting[topic] {
		if due && j.err == nil && now.Sub(j.next) >= time.Second {
			s.setFailure(j, errUnanswered)
		}
	} else if due || clockWentBack || j.visited.IsZero() || j.tries > 0 || home != j.home {
		s.visiting[topic] = true
		v := visit{o: &s.o, plan: j.plan, now: now, due: due, first: j.visited.IsZero(), tries: j.tries, queue: t, home: home}
		visits.Go(func() {
			err := v.run()
			s.record(j, &v, err)
		})
	}
	if s.visiting[topic] { // it may fail
		s.calmUntil = secondAfter(now)
	} else if !j.next.IsZero() && j.next.Before(s.calmUntil) {
		s.calmUntil = j.next
	}
}

// ledHere returns a topic if this node has it, and its part of the home if this node takes its publishes.
func (s *Scheduler) ledHere(topic string) (*queue.Topic, durable.Part) {
	t := s.o.Broker.FindTopic(topic)
	if t == nil {
		return nil, durable.Part{}
	}
	if p := t.Policy(); p != nil && !p.Home.IsZero() && !t.Away() {
		if home, err := s.o.Journals.Part(durable.JournalOf(p.Home, p.HomeSafety), topic); err == nil {
			return t, home
		}
	}
	return t, durable.Part{}
}

// record ends a visit. After a success the job waits for its next tick, and otherwise it is visited again.
func (s *Scheduler) record(j *job, v *visit, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.visiting, j.topic)
	if err == nil {
		*j = job{plan: j.plan, visited: v.now, next: j.table.Next(v.now), home: v.home}
		return
	}
	j.tries++
	if v.due {
		s.setFailure(j, err)
	}
}

// setFailure records why a tick is not published, and logs that once if it lasts. s.mu is held.
func (s *Scheduler) setFailure(j *job, err error) {
	if j.err == nil {
		j.failing = time.Now()
	}
	j.err = err
	if !j.warned && time.Since(j.failing) >= warnAfter {
		j.warned = true
		s.o.Log.Warn("failed to publish the tick of a schedule, retrying", "topic", j.topic, "err", err)
	}
}
