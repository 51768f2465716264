// Package clocks compares the wall clock of a node with those of its neighbours. It reports differences, and tells the node's message.Clock,
// so that nothing expires early by one wrong clock.
package clocks

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	interval = 15 * time.Second
	pause    = 200 * time.Millisecond // between two rounds, at least
	timeout  = time.Second
	patience = 10 * time.Minute // after a start; then a node trusts its clock although the others are still down
)

// reading is what a clock shows. An answer also has its doubts.
type reading struct {
	Now    int64           `json:"now"`
	Doubts []message.Doubt `json:"doubts,omitempty"`
}

var call = peers.Call[reading, reading]{
	Name: "clock", Question: peers.JSON[reading](1 << 10), Answer: peers.JSON[reading](8 << 10),
	Terms: peers.Terms{Needs: peers.ComparesClocks, Timeout: timeout},
}

// Watch compares the clocks.
type Watch struct {
	clock *message.Clock
	peers *peers.Peers
	log   *slog.Logger
	began time.Time
	wake  chan struct{}

	ahead    atomic.Pointer[map[string]time.Duration] // by the id of each member whose clock differs
	answered atomic.Bool                              // by any member since the start
}

// New returns a Watch, which answers other nodes from now on.
func New(clock *message.Clock, p *peers.Peers, log *slog.Logger) *Watch {
	w := &Watch{clock: clock, peers: p, log: log, began: time.Now(), wake: make(chan struct{}, 1)}
	w.ahead.Store(&map[string]time.Duration{})
	clock.Doubt(message.Doubt{}) // from this reading on it notices when it is set
	clock.SetUnchecked(true)
	call.Handle(p, w.answer)
	return w
}

// Ahead returns by how much the clock of a member is ahead of this node's, or behind. It is 0 within the tolerance, and for members
// that were not compared.
func (w *Watch) Ahead(member string) time.Duration { return (*w.ahead.Load())[member] }

// Largest returns the largest of those differences, without its sign.
func (w *Watch) Largest() (largest time.Duration) {
	for _, ahead := range *w.ahead.Load() {
		largest = max(largest, ahead.Abs())
	}
	return largest
}

// answer begins a round if the asker's clock seems to have changed. The question alone proves nothing, because it may have been held up.
func (w *Watch) answer(ctx context.Context, asker reading) (reading, error) {
	now := w.clock.Now()
	change := time.Duration(asker.Now-now) - w.Ahead(peers.Asker(ctx))
	if change.Abs() > message.Tolerance+timeout {
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
	return reading{now, w.clock.Doubts()}, nil
}

// Run compares until ctx is done. news returns a channel that is closed when there may be new members.
func (w *Watch) Run(ctx context.Context, news func() <-chan struct{}) {
	for {
		changed := news()
		w.Compare(ctx)
		if w.answered.Load() {
			changed = nil
		}
		sleep.For(ctx, pause)
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		case <-changed:
		case <-time.After(interval):
		}
	}
}

// Compare asks the neighbours once.
func (w *Watch) Compare(ctx context.Context) {
	sent := w.clock.Now()
	answers, _ := call.AskAll(ctx, w.peers, w.peers.Near(), reading{Now: sent})
	received := w.clock.Now()
	all := map[string]time.Duration{}
	for _, a := range answers {
		if !w.answered.Load() { // this node may have stamped messages wrongly before its restart
			for _, d := range a.Value.Doubts {
				w.clock.Doubt(d)
			}
		}
		ahead := time.Duration(a.Value.Now - min(max(a.Value.Now, sent), received))
		if ahead.Abs() <= message.Tolerance {
			continue
		}
		all[a.From.ID] = ahead
		w.clock.Doubt(message.Doubt{Lead: -ahead, Ago: -(interval + pause + 2*timeout)}) // it lasts until the next round
		if w.Ahead(a.From.ID) == 0 {
			w.log.Warn("clocks differ, so messages expire by the one that is behind", "node", a.From.Name, "ahead", ahead.Round(time.Second))
		}
	}
	w.ahead.Store(&all)
	if len(answers) > 0 {
		w.answered.Store(true)
	}
	mayAnswer := func(m peers.Member) bool { return !m.Self && !m.Lacks(peers.ComparesClocks) }
	if w.answered.Load() || time.Since(w.began) > patience || !slices.ContainsFunc(w.peers.Members(), mayAnswer) {
		w.clock.SetUnchecked(false)
	}
}
