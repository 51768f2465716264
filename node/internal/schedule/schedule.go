// Package schedule publishes the ticks of topics with the setting schedule. Package timetable says when they are due.
//
// The leader of a topic's home publishes them, under the limits that hold for any client. The home's journal stores each
// tick together with the schedule's progress, and a handover carries that along. So whoever leads next, however much
// later, knows which tick came last, and publishes the latest one that was due since.
//
//	schedule.go  finds the topics that need a visit
//	visit.go     creates a topic, and publishes its tick
//	progress.go  what the home remembers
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
	warnAfter     = 10 * time.Second      // longer than a failover takes
	handoverPause = 50 * time.Millisecond // between two looks, so that a new home publishes a tick before the next is due
	checkJobs     = 200                   // with each such number of jobs, a look without a known reason comes a second later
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
	Topic    func(name string) (*queue.Topic, error) // finds or creates a topic, as for a publisher
	Log      *slog.Logger
}

// Status describes a schedule as one node sees it.
type Status struct {
	Next time.Time // in the schedule's zone

	// Err says why a tick that is due cannot be published, and Late for how long that has been so. The leader of the
	// topic's home reports it, or each permanent node if there can be no leader.
	Err  error
	Late time.Duration
}

// Scheduler publishes the ticks of the topics whose homes this node leads.
type Scheduler struct {
	o Options

	mu       sync.Mutex
	jobs     map[string]*job // by topic
	visiting map[string]bool // by topic, since a visit may outlast its job

	// Only Run uses what follows.

	// Between these times of the agreed clock no job needs a visit, unless its policy, the journals
	// or a home change. The end is a whole second, so that many changes share a look at all jobs.
	calmFrom, calmUntil time.Time

	led     any  // the journals that this node led at the last look
	unswept bool // they may have a schedule that has ended, and does not say so
}

// plan is one schedule of a topic, from when it is set until it is changed.
type plan struct {
	topic  string
	stored string // see policies.Store.Schedule
	table  *timetable.Table
	start  time.Time // when it was set or, in a config file, when this node first saw it
}

// job is a plan with the result of its last visit.
type job struct {
	plan
	visited time.Time    // of the last one that left nothing to do
	next    time.Time    // the first tick after that, or else after this node first saw the plan
	home    durable.Part // zero if this node did not lead it
	tries   int          // visits in a row that left something to do
	err     error
	failing time.Time // since when err is set
	warned  bool
}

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
	var handedOver time.Time // when this node last had a part in the handover of a scheduled topic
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

// check starts the visits that are due. It checks the topics whose policies have changed, and all
// others unless things are calm.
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
		if j := s.jobs[topic]; j != nil {
			if j.stored == stored {
				continue
			}
			delete(s.jobs, topic)
			s.unswept = s.unswept || stored == ""
		}
		text, start := timetable.CutStart(stored)
		if start.IsZero() || start.After(now) { // a clock that was fast must not hold the schedule back
			start = now
		}
		if table, err := timetable.Parse(text); err == nil {
			s.jobs[topic] = &job{plan: plan{topic, stored, table, start}, next: table.Next(now)}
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
			home.SetTickNote(progress{noPlan, p.through}.String())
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
	due := !now.Before(j.next)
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
	} else if j.next.Before(s.calmUntil) {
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

// record ends a visit.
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

// Status describes the schedules of all topics, or that of one.
func (s *Scheduler) Status(only string) map[string]Status {
	topics, now := []string{only}, s.o.Clocks.Agreed()
	if only == "" {
		topics = s.o.Policies.Scheduled()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]Status{}
	for _, topic := range topics {
		text, _ := timetable.CutStart(s.o.Policies.Schedule(topic))
		table, err := timetable.Parse(text)
		if err != nil { // it has none
			continue
		}
		status := Status{Next: table.Next(now)}
		if j := s.jobs[topic]; j != nil && j.err != nil {
			status.Err, status.Late = j.err, time.Since(j.failing)
		}
		all[topic] = status
	}
	return all
}
