// Package clocks compares the wall clock of a node with those of its neighbours. It reports differences, and tells the node's message.Clock,
// so that nothing expires early by one wrong clock.
package clocks

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	// interval is the usual time between two rounds of comparisons, and pause is the least.
	interval = 15 * time.Second
	pause    = 200 * time.Millisecond

	// stepCheckInterval is the time between two checks whether this node's clock was set.
	stepCheckInterval = time.Second

	timeout = time.Second

	// trustAfter is how long after its start a node trusts its clock although the others are still
	// down. A neighbour's reading counts for as long.
	trustAfter = 10 * time.Minute
)

// reading is what a clock shows. An answer also has its skews.
type reading struct {
	// Now is the time in Unix nanoseconds.
	Now int64 `json:"now"`

	// Skews keeps its former name on the wire.
	Skews []message.Skew `json:"doubts,omitempty"`
}

var call = peers.Call[reading, reading]{
	Name: "clock", Question: peers.JSON[reading](1 << 10), Answer: peers.JSON[reading](8 << 10),
	CallOptions: peers.CallOptions{Timeout: timeout},
}

// Watch compares the clocks.
type Watch struct {
	clock *message.Clock
	peers *peers.Peers
	file  *File
	log   *slog.Logger
	began time.Time

	// wake starts the next round early, because an asker's clock seems to have changed.
	wake chan struct{}

	neighbours neighbourClocks

	// ahead holds by how much each member's clock was ahead in the last round, by its id. Clocks
	// within the tolerance have no entry.
	ahead atomic.Pointer[map[string]time.Duration]

	// compared holds the ids of the members that have answered in the last round.
	compared atomic.Pointer[[]string]

	// answered is set for good once any member has answered.
	answered atomic.Bool
}

// New returns a Watch, which detects clock skew, and lets other nodes read this clock. Nothing expires until Load.
func New(clock *message.Clock, p *peers.Peers, file *File, log *slog.Logger) *Watch {
	w := &Watch{clock: clock, peers: p, file: file, log: log, began: time.Now(), wake: make(chan struct{}, 1)}
	w.neighbours.last = map[string]sample{}
	w.ahead.Store(&map[string]time.Duration{})
	w.compared.Store(new([]string))
	clock.AddSkew(message.Skew{}) // takes the first reading, against which later steps of the clock are detected
	clock.SetUnchecked(true)
	call.Handle(p, w.answer)
	return w
}

// Load restores the clock's saved state before Run, and logs a jump since then. It lets messages expire again, which is
// safe because a joining node holds its queues back until Compare has returned.
func (w *Watch) Load() {
	defer w.clock.SetUnchecked(false)
	last, found := w.file.load()
	if !found {
		return
	}
	gap := w.clock.Resume(last)
	if gap < -message.Tolerance {
		w.reportStep(gap)
	} else if gap > trustAfter {
		w.log.Info("node was down, or its clock was set forward", "for", gap.Round(time.Second))
	}
}

func (w *Watch) reportStep(by time.Duration) {
	w.log.Warn("clock was set", "by", by.Round(time.Second))
}

// Ahead returns by how much the clock of a member is ahead of this node's, or behind. It is 0 within the tolerance, and for members
// that were not compared.
func (w *Watch) Ahead(member string) time.Duration { return (*w.ahead.Load())[member] }

// Largest returns the largest absolute difference between this node's clock and a neighbour's.
func (w *Watch) Largest() (largest time.Duration) {
	for _, ahead := range *w.ahead.Load() {
		largest = max(largest, ahead.Abs())
	}
	return largest
}

// answer returns this node's reading. If the asker's clock seems to have changed, it starts a comparison: the time in the
// request proves nothing, because the request may have been delayed.
func (w *Watch) answer(ctx context.Context, asker reading) (reading, error) {
	own := w.clock.State()
	change := time.Duration(asker.Now-own.Now) - w.Ahead(peers.Asker(ctx))
	if change.Abs() > message.Tolerance+timeout {
		sleep.Signal(w.wake)
	}
	return reading{own.Now, own.Doubts}, nil
}

// Run regularly compares this node's clock with its neighbours' until ctx is done. Until one has answered, it also
// tries whenever the channel from changes closes, which means that there may be new members.
func (w *Watch) Run(ctx context.Context, changes func() <-chan struct{}) {
	for ctx.Err() == nil {
		changed, offset := changes(), w.wallOffset()
		w.Compare(ctx)
		w.file.refresh(w.clock.State())
		if w.answered.Load() {
			changed = nil
		}
		sleep.For(ctx, pause)
		w.waitForRound(ctx, changed, offset)
		if step := w.wallOffset() - offset; step.Abs() > message.Tolerance {
			w.reportStep(step)
		}
	}
	w.file.save(w.clock.State())
}

// wallOffset returns the wall time minus the monotonic time since the start. Only setting the wall clock changes it.
func (w *Watch) wallOffset() time.Duration {
	now := time.Now()
	return time.Duration(w.clock.At(now)) - now.Sub(w.began)
}

// waitForRound waits for the next round. That begins early if the clock is set, because other nodes may soon get messages with its timestamps.
func (w *Watch) waitForRound(ctx context.Context, changed <-chan struct{}, offset time.Duration) {
	for range interval / stepCheckInterval {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
			return
		case <-changed:
			return
		case <-time.After(sleep.ToTick(stepCheckInterval)):
		}
		if (w.wallOffset()-offset).Abs() > message.Tolerance || w.mayMissSkew() {
			return
		}
	}
}

// mayMissSkew reports whether clocks have differed, and a neighbour was not compared in the last round. After a partition this node may
// soon get messages that the neighbour has stamped meanwhile, while its skew looks too old to count.
func (w *Watch) mayMissSkew() bool {
	isNew := func(id string) bool { return !slices.Contains(*w.compared.Load(), id) }
	return len(w.clock.State().Doubts) > 0 && slices.ContainsFunc(w.peers.NearIDs(), isNew)
}

// Compare reads the neighbours' clocks once. It tells this node's clock of each difference, a skew, so that no message
// expires early because a wrong clock has stamped it.
func (w *Watch) Compare(ctx context.Context) {
	began, sent := time.Now(), w.clock.Now()
	answers, _ := call.AskAll(ctx, w.peers, w.peers.Near(), reading{Now: sent})
	received := w.clock.Now()
	all := map[string]time.Duration{}
	var compared []string
	for _, a := range answers {
		compared = append(compared, a.From.ID)
		// Within the round trip, the neighbour's clock is taken to equal this one.
		w.neighbours.record(a.From.ID, min(max(received, a.Value.Now), a.Value.Now+int64(time.Since(began))))
		// The neighbour's messages may move here, so its skews apply here too. The round trip is subtracted, so that
		// a skew neither grows nor lasts longer by being passed back and forth.
		for _, skew := range a.Value.Skews {
			w.clock.AddSkew(message.Skew{Lead: skew.Lead + time.Duration(sent-a.Value.Now), Ago: skew.Ago + time.Since(began)})
		}
		ahead := time.Duration(a.Value.Now - min(max(a.Value.Now, sent), received)) // 0 within the round trip
		if ahead.Abs() <= message.Tolerance {
			continue
		}
		all[a.From.ID] = ahead
		const untilNextRound = interval + pause + 2*timeout
		w.clock.AddSkew(message.Skew{Lead: -ahead, Ago: -untilNextRound}) // a negative Ago says how long the skew lasts
		if w.Ahead(a.From.ID) == 0 {
			w.log.Warn("clocks differ, so some messages may expire late", "node", a.From.Name, "ahead", ahead.Round(time.Second))
		}
	}
	w.ahead.Store(&all)
	w.compared.Store(&compared)
	if len(answers) > 0 {
		w.answered.Store(true)
		w.clock.Confirm()
	}
	awaitsFirstAnswer := !w.answered.Load() && time.Since(w.began) < trustAfter && w.expectsOthers()
	w.clock.SetUnchecked(awaitsFirstAnswer) // nothing expires meanwhile
}

// expectsOthers reports whether the mesh has another member that may answer. A sidecar that is down need not return.
func (w *Watch) expectsOthers() bool {
	return slices.ContainsFunc(w.peers.Members(), func(m peers.Member) bool { return !m.Self && (m.Alive || !m.Sidecar) })
}
