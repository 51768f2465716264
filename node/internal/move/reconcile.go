package move

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	reconcilePause = time.Second

	// warnAfter is the number of failures in a row at which a warning is logged. A new journal takes a
	// moment to get its members.
	warnAfter = 5
)

// schedule makes Run reconcile a topic. It does not block.
func (m *Mover) schedule(topic string) {
	m.stateOf(topic).changed.Store(true)
	sleep.Signal(m.wake)
}

// Run reconciles the topics that have logs to move, from the first sync until ctx is done.
func (m *Mover) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	for _, t := range m.o.Broker.Topics() { // they were loaded before there was a Mover
		if slices.ContainsFunc(durable.Of(t).Logs(), durable.Log.MovePending) {
			m.schedule(t.Name())
		}
	}
	for m.o.Broker.SyncedBefore(ctx.Done()) {
		select {
		case <-ctx.Done():
			return
		case <-m.wake:
		}
		for topic, value := range m.topics.Range {
			if s := value.(*state); s.changed.Load() && !s.busy.Swap(true) {
				workers.Go(func() {
					m.reconcile(ctx, topic.(string), s)
					s.busy.Store(false)
					sleep.Signal(m.wake)
				})
			}
		}
	}
}

// reconcile moves and cleans up the logs of a topic, with retries, until none has a move pending.
func (m *Mover) reconcile(ctx context.Context, topic string, s *state) {
	for failures := 0; ctx.Err() == nil; sleep.For(ctx, reconcilePause) {
		s.changed.Store(false)
		t := m.o.Broker.FindTopic(topic)
		if t == nil {
			s.progress.Store(nil)
			return
		}
		m.sweep(t)
		which, to := m.taskOf(t, s)
		err := m.moveAll(ctx, t, which, to, time.Now(), func(Moved) {})
		if err != nil {
			s.progress.Store(Obstacle(err))
			if failures++; failures == warnAfter {
				m.o.Log.Warn("failed to move stored messages to another journal, retrying", "topic", topic, "err", err)
			}
			continue
		}
		if failures > 0 {
			s.progress.Store(nil) // the obstacle is gone
			failures = 0
		}
		if !slices.ContainsFunc(durable.Of(t).Logs(), durable.Log.MovePending) {
			return
		}
	}
}

// taskOf returns which logs of a topic should move now, and where. A request of Evict comes first. Otherwise misplaced
// logs go to the journal that takes publishes here. A node that expects none sends them to any other node (the
// zero Location), if the topic is replicated, and so does every node but the home of a topic with job ids. If the
// topic has a home, only that takes them.
func (m *Mover) taskOf(t *queue.Topic, s *state) (which func(durable.Log) bool, to Location) {
	sink, _ := durable.Of(t).Sink()
	switch evict, p := s.eviction.Swap(nil), t.Policy(); {
	case m.o.Broker.Refusal() != nil: // no task, because the node drains or stops
	case evict != nil:
		return evict.covers, evict.To
	case t.Away() && p != nil && !p.JobField().IsZero():
		return durable.Log.Misplaced, Location{}
	case sink != "":
		return durable.Log.Misplaced, Location{m.o.Journals.Mesh.Node(), sink}
	case p != nil && p.Replicas > 1 && m.o.AvoidsLeading():
		return durable.Log.Misplaced, Location{}
	}
	return func(durable.Log) bool { return false }, Location{}
}

// Eviction asks to move a topic's messages out of a journal that this node leads.
type Eviction struct {
	// Journal names the journal that the messages must leave.
	Journal string

	To Location

	// Needed reports whether the reason for the request still holds. It is asked before each log
	// moves, because the request may have waited behind other moves.
	Needed func() bool
}

func (e *Eviction) covers(l durable.Log) bool {
	return l.JournalName() == e.Journal && l.Movable() && e.Needed()
}

// Evict schedules a single attempt at an eviction.
func (m *Mover) Evict(topic string, e Eviction) {
	m.stateOf(topic).eviction.Store(&e)
	m.schedule(topic)
}
