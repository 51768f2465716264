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

// Letters is what one node sends to another, as JSON. Any of them may be lost: nodes repeat their reports, and
// coordinators their questions and grants.
type Letters []letter

// letter is about one channel. Without a report or a grant it asks what the node holds.
type letter struct {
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

	InFlight int           `json:"in_flight,omitempty"`
	Wanted   int           `json:"wanted,omitempty"`  // further deliveries
	Served   bool          `json:"served,omitempty"`  // it has made use of its turn, or is stalled
	Stalled  bool          `json:"stalled,omitempty"` // no consumer takes what the lease allows
	Rested   time.Duration `json:"rested"`            // since its last delivery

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
	Term    uint64        `json:"term"`
	Seq     uint64        `json:"seq"`
	Answers time.Duration `json:"answers"` // report.At, from which the lease runs, so that a late grant cannot extend it

	Slots  int     `json:"slots,omitempty"`  // in all
	Tokens float64 `json:"tokens,omitempty"` // in addition to those that it has
	Keep   int     `json:"keep,omitempty"`   // the most tokens that it may have afterwards, unless it is Sole
	Sole   bool    `json:"sole,omitempty"`   // no other node has work, so tokens accrue at this one
}

// maxCount bounds the numbers in letters, so that their sums cannot overflow.
const maxCount = math.MaxInt32

var errMalformed = errors.New("malformed letter about limits")

// check returns an error if a letter has a number that is negative, which would add to the limits, or absurdly large.
func (l letter) check() error {
	var numbers []float64
	if r := l.Report; r != nil {
		numbers = append(numbers, r.Limit.Rate, r.Tokens, r.Returned, float64(r.Limit.InFlight), float64(r.Slots),
			float64(r.InFlight), float64(r.Wanted), float64(r.Strays), float64(r.Adopted))
	}
	if g := l.Grant; g != nil {
		numbers = append(numbers, g.Tokens, float64(g.Slots), float64(g.Keep))
	}
	if slices.ContainsFunc(numbers, func(n float64) bool { return n < 0 || n > maxCount }) {
		return errMalformed
	}
	return nil
}

const (
	sendTimeout   = 2 * time.Second
	lettersAtOnce = 1000    // fit into MaxBytes
	maxLetters    = 100_000 // that wait for one node, or for the keeper; further ones are lost

	// MaxBytes bounds the JSON of the Letters of one call of Options.Send.
	MaxBytes = 1 << 20
)

// mail sends letters in order. All that wait for a node go in one call.
type mail struct {
	keeper  *Keeper
	ctx     context.Context // of Run
	senders sync.WaitGroup

	mu    sync.Mutex
	boxes map[string]*mailbox // each has a sender
}

type mailbox struct {
	letters      Letters
	failingSince time.Time // zero if the last call succeeded
}

func (m *mail) post(to string, l letter) {
	if k := m.keeper; to == k.o.Self {
		l.from = to
		k.local = append(k.local, l)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	box := m.boxes[to]
	if box == nil {
		box = &mailbox{}
		m.boxes[to] = box
		m.senders.Go(func() { m.send(to, box) })
	}
	if len(box.letters) < maxLetters {
		box.letters = append(box.letters, l)
	}
}

// send empties a mailbox. After a failure it goes on calling while the node is up, to notice when it is reachable again.
func (m *mail) send(to string, box *mailbox) {
	for m.ctx.Err() == nil {
		m.mu.Lock()
		n := min(len(box.letters), lettersAtOnce)
		letters := box.letters[:n:n]
		box.letters = box.letters[n:]
		if n == 0 && box.failingSince.IsZero() {
			delete(m.boxes, to)
			m.mu.Unlock()
			return
		}
		m.mu.Unlock()

		began := time.Now()
		ctx, cancel := context.WithTimeout(m.ctx, sendTimeout)
		err := m.keeper.o.Send(ctx, to, letters)
		cancel()
		failing := err != nil && slices.ContainsFunc(m.keeper.o.Mesh().Live, func(live Member) bool { return live.ID == to })

		m.mu.Lock()
		switch {
		case !failing:
			box.failingSince = time.Time{}
		case box.failingSince.IsZero():
			box.failingSince = began
		}
		if err != nil {
			box.letters = nil // they are outdated by now
		}
		m.mu.Unlock()
		if err != nil {
			sleep.For(m.ctx, askPeriod)
		}
	}
}

// isUnreachable reports whether calls to a node have long failed, although other nodes may reach it.
func (m *mail) isUnreachable(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	box := m.boxes[id]
	return box != nil && !box.failingSince.IsZero() && time.Since(box.failingSince) >= patience
}
