package homes

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

const (
	// reviewInterval is the time between two reviews of all topics. They find changes that give no
	// signal, such as the end of a journal.
	reviewInterval = time.Second

	// reviewPause is the least time between two reviews.
	reviewPause = 10 * time.Millisecond

	// reviewTopics bounds the cost of reviews: both times above grow by their value for each such
	// number of topics.
	reviewTopics = 100

	// firstRetry and lastRetry are the shortest and the longest pause after a failed task.
	firstRetry = 50 * time.Millisecond
	lastRetry  = 2 * time.Second

	// warnAfter is how long a task may fail before that is logged. A new journal takes a moment to get
	// its members.
	warnAfter = 5 * time.Second

	// goneAfter is how long a home must be missing to count as lost. Gossip may bring a record before
	// its node or journal.
	goneAfter = 3 * time.Second
)

// Run elects and moves homes until ctx is done. It begins after the first sync, and sleeps while no policy asks for a home.
// A change of a topic, its policy or its home makes it review that topic. Any other change, and reviewInterval, make it review all.
func (h *Homes) Run(ctx context.Context, policies *dirty.Topics) {
	var reconcilers sync.WaitGroup
	defer reconcilers.Wait()
	if !h.o.Broker.SyncedBefore(ctx.Done()) {
		return
	}
	var revision uint64
	// due is the time of the next review of all topics, or zero if there are none.
	var due time.Time
	for reviewAll := true; ; {
		changes := h.o.Registry.Lookups.Since(revision)
		revision = changes.View.Revision()
		topics, askedForAll := h.workQueue.take()
		topics = append(topics, policies.Take()...)
		if reviewAll || askedForAll || changes.All || changes.Nodes {
			topics, due = h.homedTopics(), time.Time{}
		} else {
			topics = h.homedAmong(changes.View, append(topics, changes.Topics...))
		}
		changed := changes.View.Changed()
		if topics = append(topics, h.o.Journals.HiddenTopics()...); len(topics) > 0 {
			slower := time.Duration(1 + len(topics)/reviewTopics)
			unconfirmed := h.review(ctx, topics, &reconcilers)
			if due.IsZero() {
				due = time.Now().Add(slower * reviewInterval)
			}
			if unconfirmed && time.Until(due) > goneAfter {
				due = time.Now().Add(goneAfter)
			}
			sleep.For(ctx, slower*reviewPause)
		} else if !h.o.Homed() {
			changed = nil // changes of the registry need not wake it
		}
		var again <-chan time.Time
		if !due.IsZero() {
			again = time.After(time.Until(due))
		}
		reviewAll = true
		select {
		case <-ctx.Done():
			return
		case <-h.o.Journals.Added():
		case <-again:
		case <-policies.C():
			reviewAll = false
		case <-h.workQueue.wake:
			reviewAll = false
		case <-changed:
			reviewAll = false
		}
	}
}

// homedAmong returns those of some topics that homedTopics would.
func (h *Homes) homedAmong(view *registry.View, topics []string) []string {
	return slices.DeleteFunc(topics, func(topic string) bool {
		exists := view.Topic(topic) != nil || h.o.Broker.FindTopic(topic) != nil
		return !exists || !h.policyOf(topic).Homed()
	})
}

// review starts a goroutine for each topic whose home needs electing, moving or cleaning up, unless one is running.
// It reports whether a home may be gone or on a full disk, which only a later review can confirm.
func (h *Homes) review(ctx context.Context, topics []string, reconcilers *sync.WaitGroup) (unconfirmed bool) {
	members := h.o.Peers.Members()
	for _, topic := range topics {
		s := h.stateOf(topic)
		if !s.busy.Load() && h.taskOf(topic, members) != nil && !s.busy.Swap(true) {
			reconcilers.Go(func() {
				defer s.busy.Store(false)
				h.reconcile(ctx, topic)
			})
		}
		unconfirmed = unconfirmed || s.missing.isNew() || s.diskFull.isNew()
	}
	return unconfirmed
}

// task is a step towards the home that a topic should have.
type task func(ctx context.Context, topic string) error

// taskOf returns this node's next job for a topic's home, or nil. In order, it cleans up after a handover, cancels an
// interrupted one, elects a missing home, and moves a home that is misplaced or on a full disk.
func (h *Homes) taskOf(topic string, members peers.Members) task {
	r, limits := h.recordOf(topic), h.policyOf(topic)
	switch {
	case h.hasLeftovers(topic, r):
		return h.finish
	case h.leads(r.at) && !r.to.isZero(): // the record still names the target of a handover
		return h.callOff
	case !limits.Homed(): // the topic needs no home
	case r.at.isZero() || h.isGone(topic, r.at, members):
		if h.leads(h.pinned(limits, members)) || h.startsElection(topic, members) {
			return func(ctx context.Context, topic string) error { return h.electInTurn(ctx, topic, r) }
		}
	case !h.leads(r.at): // only the leader of a home moves it
	case !h.isWellPlaced(r.at, h.goalOf(limits, r.at, members), members):
		return h.handOver
	case h.stateOf(topic).diskFull.observe(h.lacksSpace(topic, r.at, members)) >= fullDiskTime:
		return h.moveToFreeSpace
	}
	return nil
}

// reconcile elects, moves or cleans up a topic's home until nothing is left to do, and retries failures with backoff.
func (h *Homes) reconcile(ctx context.Context, topic string) {
	s := h.stateOf(topic)
	s.setBegan(time.Now())
	defer s.setBegan(time.Time{})
	for pause := firstRetry; ctx.Err() == nil; {
		do := h.taskOf(topic, h.o.Peers.Members())
		if do == nil {
			return
		}
		err := do(ctx, topic)
		if err == nil {
			sleep.For(ctx, reviewPause)
			continue
		}
		warn := s.setObstacle(err)
		if warn && ctx.Err() == nil {
			h.o.Log.Warn("failed to give a topic its new home, retrying", "topic", topic, "err", err)
		}
		sleep.For(ctx, pause)
		pause = min(pause+pause/4, lastRetry)
	}
}

// isGone reports whether a home is lost, because its node was forgotten or its journal has ended. That
// must have held for goneAfter, since gossip may name a home before its node or journal.
func (h *Homes) isGone(topic string, at location, members peers.Members) bool {
	return h.stateOf(topic).missing.observe(!h.mayReturn(topic, at, members)) >= goneAfter
}

// mayReturn reports whether a home still has a node among the members, up or down. Replicas that nobody has asked for need
// a majority of theirs, so that a forget ends the wait for them as it does for a single node.
func (h *Homes) mayReturn(topic string, at location, members peers.Members) bool {
	if at.safety.Replicated() && policy.IsReserved(topic) && h.policyOf(topic).FollowsMesh() {
		return len(h.nodesOf(at, members)) > at.home().Replicas/2
	}
	return slices.ContainsFunc(members, func(m peers.Member) bool { return h.isNodeOf(at, m) }) // each review asks for every home
}

// condition measures for how long something has been true.
type condition struct {
	mu sync.Mutex

	// since is when the condition became true. It is zero while the condition is false.
	since time.Time
}

// observe records whether the condition holds now, and returns for how long it has.
func (c *condition) observe(holds bool) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !holds {
		c.since = time.Time{}
		return 0
	}
	if c.since.IsZero() {
		c.since = time.Now()
	}
	return time.Since(c.since)
}

// isNew reports whether the condition has begun so recently that no review may have acted on it yet.
func (c *condition) isNew() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.since.IsZero() && time.Since(c.since) < max(goneAfter, fullDiskTime)
}

// setBegan records when work on the topic's home began, or zero when it has ended, and forgets the last failure.
func (s *state) setBegan(t time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began, s.obstacle, s.warned = t, nil, false
}

// setObstacle records why a task has failed. It asks for one warning, once the task has failed for a while.
func (s *state) setObstacle(err error) (warn bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	warn = !s.warned && time.Since(s.began) > warnAfter
	s.obstacle, s.warned = err, s.warned || warn
	return warn
}

// Obstacle returns why the last try to move the home of a topic has failed, or nil.
func (h *Homes) Obstacle(topic string) error {
	s := h.stateOf(topic)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.obstacle
}

// status describes a handover for the operator: the progress of its copy, or else why it is stuck.
func (s *state) status(copying *api.Move) (status api.Home) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.began.IsZero() && copying != nil && copying.Remaining > 0:
		status.Handover = copying.String()
	case s.obstacle != nil:
		status.Handover, status.Waits = s.obstacle.Error(), s.warned // warned means stuck for longer than warnAfter
	}
	return status
}
