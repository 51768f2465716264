package peers

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
)

// A node that hangs counts as alive for some seconds, and one that only this node cannot reach does so for good. Without a memory of that,
// each step of each request would wait for it again.

const (
	longWait     = time.Second     // a member that lets a question wait this long may hang
	skipUnlinked = 3 * time.Second // it is then not asked for this long, if there is no link that would show its return
	avoidFor     = time.Minute     // a member that gave no answer is the last choice for this long
)

// silence remembers which members have lately left a question unanswered.
type silence struct {
	mu sync.Mutex

	// failures holds the latest failure of each member, by its id.
	failures map[string]failure

	// pruned is when failures older than avoidFor were last removed.
	pruned time.Time
}

// failure holds when an unanswered question was sent, and when the wait for it ended.
type failure struct{ asked, ended time.Time }

// Unanswered records that a member did not answer a question sent at the time asked, so that later ones can avoid it.
func (p *Peers) Unanswered(id string, asked time.Time) {
	s, now := &p.silence, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures[id] = failure{asked, now}
	if now.Sub(s.pruned) > avoidFor {
		s.pruned = now
		maps.DeleteFunc(s.failures, func(_ string, f failure) bool { return now.Sub(f.ended) > avoidFor })
	}
}

// last returns a member's latest failure, or the zero value if that is long ago.
func (s *silence) last(id string) failure {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, found := s.failures[id]; found && time.Since(f.ended) <= avoidFor {
		return f
	}
	return failure{}
}

// hangs reports whether a member has left a question unanswered for at least longWait, and has given no sign of life
// since. Without a link there can be no such sign, so the verdict then expires after skipUnlinked.
func (p *Peers) hangs(m *gossip.Member) bool {
	f := p.silence.last(m.ID)
	switch {
	case f.ended.Sub(f.asked) < longWait:
		return false
	case m.Linked:
		return p.mesh.SilentSince(m.ID, f.asked)
	}
	statusUnchanged := m.Since.Before(f.asked)
	return statusUnchanged && time.Since(f.ended) < skipUnlinked
}

// AnsweringFirst moves the members that lately gave no answer to the end of a list.
func (p *Peers) AnsweringFirst(all Members) {
	slices.SortStableFunc(all, func(a, b Member) int { return p.silence.last(a.ID).ended.Compare(p.silence.last(b.ID).ended) })
}

// OnSilence probes a member every patience/2, and calls giveUp when a probe fails or ctx is done. That tells a slow
// member from one that hangs or is cut off. Stopping the timer before the first probe cancels all of this.
func (p *Peers) OnSilence(ctx context.Context, id string, patience time.Duration, giveUp func()) *time.Timer {
	return time.AfterFunc(patience/2, func() {
		defer giveUp()
		for answers := true; answers && ctx.Err() == nil; {
			round, cancel := context.WithTimeout(ctx, patience/2)
			answers = p.CatchUp(round, id) == nil
			<-round.Done()
			cancel()
		}
	})
}
