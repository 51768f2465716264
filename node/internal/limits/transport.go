package limits

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// Updates is what one node sends to another, as JSON. Any of them may be lost: nodes repeat their reports, and
// coordinators their questions and grants.
type Updates []update

// update is about one channel. Without a report or a grant it asks what the node holds.
type update struct {
	Name
	Report *report `json:"report,omitempty"`
	Grant  *grant  `json:"grant,omitempty"`

	from string
}

// report tells the coordinator what a node holds and wants.
type report struct {
	Limit Limit         `json:"limit"`
	Term  uint64        `json:"term"` // this and the next are those of the last grant that the node has applied
	Seq   uint64        `json:"seq"`
	At    time.Duration `json:"at"` // on the node's own clock

	Slots    int     `json:"slots,omitempty"`
	Tokens   float64 `json:"tokens,omitempty"`
	Sole     bool    `json:"sole,omitempty"`
	Returned float64 `json:"returned,omitempty"` // tokens that it gives back with this report

	InFlight      int           `json:"in_flight,omitempty"`
	Wanted        int           `json:"wanted,omitempty"`  // further deliveries
	Served        bool          `json:"served,omitempty"`  // it has made use of its turn, or is stalled
	Stalled       bool          `json:"stalled,omitempty"` // no consumer takes what the lease allows
	SinceDelivery time.Duration `json:"rested"`            // since its last delivery

	Strays     int  `json:"strays,omitempty"` // see Use for these three
	Adopted    int  `json:"adopted,omitempty"`
	Recovering bool `json:"recovering,omitempty"`
}

// isEmpty reports whether the node neither holds nor wants anything.
func (r report) isEmpty() bool {
	return r.Slots == 0 && r.Tokens == 0 && !r.Sole && r.InFlight == 0 && r.Wanted == 0 && r.Strays == 0 && !r.Recovering
}

// grant tells a node what it may hold.
type grant struct {
	Term     uint64        `json:"term"`
	Seq      uint64        `json:"seq"`
	ReportAt time.Duration `json:"answers"` // report.At, from which the lease runs, so that a late grant cannot extend it

	Slots  int     `json:"slots,omitempty"`  // in all
	Tokens float64 `json:"tokens,omitempty"` // in addition to those that it has
	Keep   int     `json:"keep,omitempty"`   // the most tokens that it may have afterwards, unless it is Sole
	Sole   bool    `json:"sole,omitempty"`   // no other node has work, so tokens accrue at this one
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
	sendTimeout   = 2 * time.Second
	updatesAtOnce = 1000    // fit into MaxBytes
	maxUpdates    = 100_000 // that wait for one node, or for the manager; further ones are lost

	// MaxBytes bounds the JSON of the Updates of one call of Options.Send.
	MaxBytes = 1 << 20
)

// transport sends updates in order. All that wait for a node go in one call.
type transport struct {
	manager *Manager
	ctx     context.Context // of Run
	senders sync.WaitGroup

	mu    sync.Mutex
	boxes map[string]*outbox // each has a sender
}

type outbox struct {
	updates      Updates
	failingSince time.Time // zero if the last call succeeded
}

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
