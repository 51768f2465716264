package limits

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// Updates is what one node sends to another, as JSON. Any of them may be lost: nodes repeat their reports, and
// coordinators their questions and grants.
type Updates []update

// update is about one channel. Without a report or a grant it asks what the node holds.
type update struct {
	Name
	Report *report `json:"report,omitempty"`
	Grant  *grant  `json:"grant,omitempty"`

	// from is the id of the sender. It does not travel: the receiver fills it in.
	from string
}

// report tells the coordinator what a node holds and wants.
type report struct {
	Limit Limit `json:"limit"`

	// Term and Seq identify the last grant that the node has applied, and so confirm it.
	Term uint64 `json:"term"`
	Seq  uint64 `json:"seq"`

	// At is when the report was sent, on the node's own clock. A grant echoes it as ReportAt.
	At time.Duration `json:"at"`

	// Slots, Tokens and Sole say what the node holds; see Lease.
	Slots  int     `json:"slots,omitempty"`
	Tokens float64 `json:"tokens,omitempty"`
	Sole   bool    `json:"sole,omitempty"`

	// Returned counts the tokens that the node gives back with this report.
	Returned float64 `json:"returned,omitempty"`

	InFlight int `json:"in_flight,omitempty"`

	// Wanted is how many more messages the node would deliver without limits.
	Wanted int `json:"wanted,omitempty"`

	// Served is set if the node has made use of its turn, or is stalled.
	Served bool `json:"served,omitempty"`

	// Stalled is set if no consumer takes what the lease allows.
	Stalled bool `json:"stalled,omitempty"`

	// SinceDelivery is the time since the node's last delivery. A new coordinator begins with no more
	// tokens than have accrued in it.
	SinceDelivery time.Duration `json:"rested"`

	// Strays, Adopted and Recovering repeat those fields of Use.
	Strays     int  `json:"strays,omitempty"`
	Adopted    int  `json:"adopted,omitempty"`
	Recovering bool `json:"recovering,omitempty"`
}

// isEmpty reports whether the node neither holds nor wants anything.
func (r report) isEmpty() bool {
	return r.Slots == 0 && r.Tokens == 0 && !r.Sole && r.InFlight == 0 && r.Wanted == 0 && r.Strays == 0 && !r.Recovering
}

// grant tells a node what it may hold.
type grant struct {
	// Term identifies the ledger, and Seq orders its grants.
	Term uint64 `json:"term"`
	Seq  uint64 `json:"seq"`

	// ReportAt echoes report.At. The lease runs from then, so that a late grant cannot extend it.
	ReportAt time.Duration `json:"answers"`

	// Slots is how many slots the node has in all from now on.
	Slots int `json:"slots,omitempty"`

	// Tokens are added to those that the node has.
	Tokens float64 `json:"tokens,omitempty"`

	// Keep is the most tokens that the node may have afterwards, unless it is Sole. It returns the rest.
	Keep int `json:"keep,omitempty"`

	// Sole is set if no other node has work, so that tokens accrue at this one.
	Sole bool `json:"sole,omitempty"`
}

// maxCount bounds the numbers in updates, so that their sums cannot overflow.
const maxCount = math.MaxInt32

var errMalformed = errors.New("malformed update about limits")

// check returns an error if an update has a number that is negative, which would add to the limits, or absurdly large.
func (u update) check() error {
	var numbers []float64
	if r := u.Report; r != nil {
		numbers = append(numbers, r.Limit.Rate, r.Tokens, r.Returned, float64(r.Limit.InFlight), float64(r.Slots),
			float64(r.InFlight), float64(r.Wanted), float64(r.Strays), float64(r.Adopted))
	}
	if g := u.Grant; g != nil {
		numbers = append(numbers, g.Tokens, float64(g.Slots), float64(g.Keep))
	}
	if slices.ContainsFunc(numbers, func(n float64) bool { return n < 0 || n > maxCount }) {
		return errMalformed
	}
	return nil
}

const (
	sendTimeout = 2 * time.Second

	// updatesAtOnce is how many updates go in one call. They fit into MaxBytes.
	updatesAtOnce = 1000

	// maxUpdates limits the updates that wait for one node, or for the manager. Further ones are lost.
	maxUpdates = 100_000

	// MaxBytes bounds the JSON of the Updates of one call of Options.Send.
	MaxBytes = 1 << 20
)

// transport sends updates in order. All that wait for a node go in one call.
type transport struct {
	manager *Manager

	// ctx is the context of Manager.Run.
	ctx context.Context

	senders sync.WaitGroup

	mu sync.Mutex

	// boxes holds the waiting updates by node id. Each outbox has one goroutine, which removes it when
	// it is done. mu guards them.
	boxes map[string]*outbox
}

// outbox queues the updates for one other node.
type outbox struct {
	// updates holds those that wait to be sent, the oldest first. Beyond maxUpdates, new ones are
	// dropped.
	updates Updates

	// failingSince is since when calls to the node have failed although it is up, or zero.
	failingSince time.Time
}

// send queues an update for a node, which may be this one, and does not block. Only the manager's loop
// calls it.
func (t *transport) send(to string, u update) {
	if m := t.manager; to == m.o.Self {
		u.from = to
		m.local = append(m.local, u)
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	box := t.boxes[to]
	if box == nil {
		box = &outbox{}
		t.boxes[to] = box
		t.senders.Go(func() { t.flush(to, box) })
	}
	if len(box.updates) < maxUpdates {
		box.updates = append(box.updates, u)
	}
}

// flush empties an outbox. After a failure it goes on calling while the node is up, to notice when it is
// reachable again.
func (t *transport) flush(to string, box *outbox) {
	for t.ctx.Err() == nil {
		t.mu.Lock()
		n := min(len(box.updates), updatesAtOnce)
		updates := box.updates[:n:n]
		box.updates = box.updates[n:]
		if n == 0 && box.failingSince.IsZero() {
			delete(t.boxes, to)
			t.mu.Unlock()
			return
		}
		t.mu.Unlock()

		began := time.Now()
		ctx, cancel := context.WithTimeout(t.ctx, sendTimeout)
		err := t.manager.o.Send(ctx, to, updates)
		cancel()
		failing := err != nil && slices.ContainsFunc(t.manager.o.Mesh().Live, func(m Member) bool { return m.ID == to })

		t.mu.Lock()
		switch {
		case !failing:
			box.failingSince = time.Time{}
		case box.failingSince.IsZero():
			box.failingSince = began
		}
		if err != nil {
			box.updates = nil // they are outdated by now
		}
		t.mu.Unlock()
		if err != nil {
			sleep.For(t.ctx, askPeriod)
		}
	}
}

// isUnreachable reports whether calls to a node have long failed, although other nodes may reach it.
func (t *transport) isUnreachable(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	box := t.boxes[id]
	return box != nil && !box.failingSince.IsZero() && time.Since(box.failingSince) >= patience
}
