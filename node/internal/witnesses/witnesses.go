// Package witnesses keeps copies of the audit log on other nodes.
package witnesses

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

const (
	witnessCount = 2

	// witnessTimeout limits the copying of a new event, for which its change waits.
	witnessTimeout = 250 * time.Millisecond

	// resendTimeout limits the copying of all events.
	resendTimeout = 2 * time.Second

	// witnessInterval is the time between two checks whether the neighbours have changed.
	witnessInterval = 2 * time.Second

	// resendRetry is the least time before all events are sent again because a copy has failed.
	resendRetry = 30 * time.Second

	// witnessRounds limits the rounds in which further neighbours stand in for those that keep nothing.
	witnessRounds = 3
)

// In a flood of changes, only the first of each second wait for their witnesses. The others travel together.
const (
	sentAtOnce  = 10
	gatherTime  = 200 * time.Millisecond
	gatherBytes = 128 << 10
)

// witnessCall carries a batch of events. The answer is eventsKept, or nothing from a node that has no log.
var witnessCall = peers.Call[string, string]{Name: "keep-events", Question: peers.Text, Answer: peers.Text}

const eventsKept = "kept"

// EventLog holds events, in batches that only it can read. Two batches in a row are a batch.
type EventLog interface {
	// Copies returns, in batches, all events that should outlive this node.
	Copies() [][]byte

	// KeepCopies stores a batch that another node has sent.
	KeepCopies(batch []byte)
}

// Witnesses makes events outlive this node. Each goes to two of its neighbours, whatever the size of the mesh. When the neighbours change,
// two get all events again, also those of others. So copies are renewed as nodes are replaced one by one.
type Witnesses struct {
	peers *peers.Peers
	self  string
	log   atomic.Pointer[EventLog] // nil until Use

	// behind is set if some event has too few copies, so that Run sends all again.
	behind atomic.Bool

	// mu guards the fields below.
	mu sync.Mutex

	// second is the start of the present second, in which events counts the new ones to notice a flood.
	second time.Time
	events int

	// gathered holds the events that wait to be sent, as one batch, or nil.
	gathered []byte
}

// New returns the Witnesses of the node self, which copy its audit events to neighbours and store theirs in turn.
func New(p *peers.Peers, self string) *Witnesses {
	w := &Witnesses{peers: p, self: self}
	witnessCall.Handle(p, func(_ context.Context, batch string) (string, error) {
		log := w.log.Load()
		if log == nil {
			return "", nil
		}
		(*log).KeepCopies([]byte(batch))
		return eventsKept, nil
	})
	return w
}

// Use sets the audit log whose events are copied to and from other nodes. Call it before Run and TellAll.
func (w *Witnesses) Use(log EventLog) { w.log.Store(&log) }

// Tell copies a new audit event to neighbouring nodes. If that fails, Run sends it again later.
func (w *Witnesses) Tell(batch []byte) {
	if due := w.gather(batch); due {
		w.flush()
	}
}

// gather buffers an audit event, and reports whether to send the buffer now. Only the first events of each second go at
// once; in a flood the others wait for a timer or a full buffer.
func (w *Witnesses) gather(batch []byte) (due bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.second) >= time.Second {
		w.second, w.events = time.Now(), 0
	}
	w.events++
	due = w.events <= sentAtOnce || len(w.gathered) >= gatherBytes
	if !due && w.gathered == nil {
		time.AfterFunc(gatherTime, w.flush)
	}
	w.gathered = append(w.gathered, batch...)
	return due
}

func (w *Witnesses) flush() {
	w.mu.Lock()
	batch := w.gathered
	w.gathered = nil
	w.mu.Unlock()
	if batch != nil {
		w.send(context.Background(), witnessTimeout, [][]byte{batch})
	}
}

// TellAll copies the whole audit log to neighbouring nodes, so that it outlives this one.
func (w *Witnesses) TellAll(ctx context.Context) {
	w.behind.Store(false)
	if batches := (*w.log.Load()).Copies(); len(batches) > 0 {
		w.send(ctx, resendTimeout, batches)
	}
}

// Run copies the audit log to the neighbours again whenever they change or a copy has failed, until ctx is done.
func (w *Witnesses) Run(ctx context.Context) error {
	var known []string
	var told time.Time
	for sleep.For(ctx, sleep.ToTick(witnessInterval)) {
		near := w.peers.NearIDs()
		if !slices.Equal(near, known) || (w.behind.Load() && time.Since(told) >= resendRetry) {
			known, told = near, time.Now()
			w.TellAll(ctx)
		}
	}
	w.flush()
	return ctx.Err()
}

// send copies audit events to witnessCount neighbours, and tries others for those that fail. If too few store them, it
// sets w.behind, which makes Run send the whole log again.
func (w *Witnesses) send(ctx context.Context, timeout time.Duration, batches [][]byte) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	candidates := w.candidates()
	needed := min(witnessCount, len(candidates))
	options := peers.CallOptions{Timeout: timeout, SkipSuspects: true}
	for range witnessRounds {
		asked := candidates[:min(needed, len(candidates))]
		candidates = candidates[len(asked):]
		answers, _ := peers.Gather(ctx, w.peers, asked, options, func(ctx context.Context, m peers.Member) (bool, error) {
			return w.sendTo(ctx, m.ID, batches)
		})
		for _, a := range answers {
			if a.Value {
				needed--
			}
		}
		if needed == 0 {
			return
		}
	}
	w.behind.Store(true)
}

// sendTo sends audit events to one node, and reports whether it has stored them all.
func (w *Witnesses) sendTo(ctx context.Context, id string, batches [][]byte) (kept bool, _ error) {
	for _, batch := range batches {
		answer, err := witnessCall.Ask(ctx, w.peers, id, string(batch))
		if answer != eventsKept {
			return false, err
		}
	}
	return true, nil
}

// candidates returns the neighbours in the order in which they are asked to keep copies of the audit log. It follows
// the ring of ids from this node on, which spreads the copies evenly. Sidecars and draining nodes come last.
func (w *Witnesses) candidates() peers.Members {
	rank := func(m peers.Member) int {
		switch {
		case m.Draining:
			return 3
		case m.Sidecar:
			return 2
		case m.ID < w.self:
			return 1
		}
		return 0
	}
	all := w.peers.Near()
	slices.SortFunc(all, func(a, b peers.Member) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.ID, b.ID)) })
	return all
}
