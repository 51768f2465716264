package transfer

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

const (
	// backlogTimeout is how long a node gets to store one batch of a backlog. No publisher waits for
	// it, and each attempt that times out may leave a copy.
	backlogTimeout = 30 * time.Second

	// backlogSilence ends that wait early if the node answers no probe. The probes share their link
	// with the backlog, so they need more time than usual.
	backlogSilence = 3 * targetTimeout

	// avoidStalledFor is how long a node that has stalled is the last choice for backlogs.
	avoidStalledFor = 10 * time.Minute
)

var errStalled = errors.New("it has not answered in time")

// Stalls lets the queues that send backlogs give up on a node together, so that it costs them one timeout in all.
type Stalls struct {
	peers *peers.Peers

	// mu guards the fields below.
	mu sync.Mutex

	// latest holds when each node has last stalled, by its id.
	latest map[string]time.Time

	// waits holds the requests that are under way.
	waits []*wait
}

// wait is a request that a node has yet to answer.
type wait struct {
	node   string
	cancel context.CancelCauseFunc
}

// Watch returns the context for one request to a node, which ends when that node stalls on any request. It
// has ended already if the node has stalled after since. The caller calls stop when the request is over.
func (s *Stalls) Watch(ctx context.Context, node string, since time.Time) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	w, began := &wait{node, cancel}, time.Now()
	s.mu.Lock()
	s.waits = append(s.waits, w)
	s.mu.Unlock()
	if s.stalledAt(node).After(since) {
		cancel(errStalled)
	}
	timeout := time.AfterFunc(backlogTimeout, func() { cancel(errStalled) })
	probes := s.peers.OnSilence(ctx, node, backlogSilence, func() {
		if ctx.Err() == nil && s.shouldLeaveSilent(node) {
			s.giveUp(node)
		}
	})
	return ctx, func() {
		timeout.Stop()
		probes.Stop()
		cancel(nil)
		if time.Since(began) >= backlogTimeout {
			s.giveUp(node)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.waits = slices.DeleteFunc(s.waits, func(other *wait) bool { return other == w })
	}
}

// shouldLeaveSilent reports whether to give up on a node that answers no probe. The backlog itself may be
// filling the link, so the last resort gets the whole timeout.
func (s *Stalls) shouldLeaveSilent(node string) bool {
	isTriedAgain := !s.stalledAt(node).IsZero() // so the others have failed too
	if isTriedAgain && s.peers.Alive(node) {
		return false
	}
	return slices.ContainsFunc(s.peers.Others().Permanent(), func(m peers.Member) bool {
		return m.ID != node && !m.Draining && s.stalledAt(m.ID).IsZero()
	})
}

// giveUp notes that a node has stalled, and ends all requests to it.
func (s *Stalls) giveUp(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.latest, func(_ string, at time.Time) bool { return time.Since(at) > avoidStalledFor })
	s.latest[node] = time.Now()
	for _, w := range s.waits {
		if w.node == node {
			w.cancel(errStalled)
		}
	}
}

// stalledAt returns when a node has last stalled, or zero if that is long ago.
func (s *Stalls) stalledAt(node string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := s.latest[node]; time.Since(at) <= avoidStalledFor {
		return at
	}
	return time.Time{}
}

// putLast returns a copy of a list, with the nodes that have lately stalled at its end.
func (s *Stalls) putLast(nodes peers.Members) peers.Members {
	return slices.SortedStableFunc(slices.Values(nodes), func(a, b peers.Member) int {
		return s.stalledAt(a.ID).Compare(s.stalledAt(b.ID))
	})
}
