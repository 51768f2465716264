package dispatch

import "time"

// A node with a backlog of its own would never have room for the messages of another. So it takes
// turns with a node whose messages have waited clearly longer, or have nobody to take them there. It
// does not go strictly by age, because then one node's backlog would delay the fresh messages of all
// others.

// Lead is by how much another node's messages must have waited longer than those here, before they
// get turns. A smaller lead makes equally busy nodes swap messages; a larger one lets a backlog
// wait.
type Lead time.Duration

// The bounds of a Lead.
const (
	minLead = Lead(20 * time.Millisecond)
	MaxLead = Lead(500 * time.Millisecond)
)

// Lead returns the margin by which another node's messages must have waited longer than those here
// to get turns: two usual jobs, between minLead and MaxLead. It is MaxLead before the first answer,
// and for quick consumers, whose jobs cost less than relaying them does.
func (d *Dispatcher) Lead() Lead {
	if d.baseline.took == 0 || d.baseline.isQuick() {
		return MaxLead
	}
	return min(max(Lead(2*d.baseline.took), minLead), MaxLead)
}

// Need returns how urgent a node's backlog is, for other nodes to pass to Outranks. That is the time
// that its oldest message has waited. If the node has no working consumer and the wait exceeds the
// lead, it is Never, an endless wait, which outranks every backlog.
func (l Lead) Need(waited time.Duration, hasWorkers bool) time.Duration {
	if !hasWorkers && l.Outranks(waited, 0) {
		return Never
	}
	return waited
}

// Outranks reports whether another node's backlog, with the given Need, gets turns beside messages
// that have waited here. It must have waited half as long again, plus the lead.
func (l Lead) Outranks(need, waited time.Duration) bool {
	return need == Never || (waited != Never && need > waited+waited/2+time.Duration(l))
}

// Turns alternates between a channel's own messages and relayed ones. The channel's lock guards it,
// and the zero value gives no turns.
//
// Each own message that is delivered earns the other nodes one. If jobs are short, that message
// takes the next free place after its arrival. Otherwise a place stays empty for it, because its
// timeout would run while it waits here.
type Turns struct {
	// active is set while relayed messages get turns.
	active bool

	// owed is how many relayed messages may go first, because as many own ones have been delivered.
	owed int

	// reservedSince is when the consumers' room began to be kept empty for relayed messages, or 0 if
	// none is.
	reservedSince time.Duration
}

const (
	// maxOwed bounds the turns that other nodes can save up. More would hold up the own backlog in
	// one go; fewer would make relayed batches small.
	maxOwed = 128

	// turnTimeout is the time for a node to use its turn. If it is shorter, distant nodes lose
	// theirs; if it is longer, consumers stay idle for a node that is gone.
	turnTimeout = time.Second

	// MaxStandby is how long a relayed message may wait for a place. Its source node allows for that
	// in its timeout.
	MaxStandby = time.Second
)

// Set says whether another node's messages get turns.
func (t *Turns) Set(active bool) {
	if t.active = active; !active {
		*t = Turns{}
	}
}

// Delivered records that n of this node's messages went to local consumers. While turns are active,
// each lets one relayed message go first, up to maxOwed.
func (t *Turns) Delivered(n int) {
	if t.active {
		t.owed = min(t.owed+n, maxOwed)
	}
}

// Arrived records that n relayed messages have come and used up their turns, and ends the current
// wait for them.
func (t *Turns) Arrived(n int) { t.owed, t.reservedSince = max(t.owed-n, 0), 0 }

// Ahead returns how many relayed messages may be fetched before the consumers of a dispatcher have
// room for them.
func (t *Turns) Ahead(d *Dispatcher) int {
	if d.baseline.took == 0 || d.baseline.took > MaxStandby/2 {
		return 0
	}
	return min(t.owed, d.ready)
}

// Reserve returns how much of the consumers' room stays empty for relayed messages, and until when.
// A node that misses its turn gets no further one before the next call of Set.
func (t *Turns) Reserve(room int, now time.Duration) (n int, until time.Duration) {
	if t.reservedSince != 0 && now-t.reservedSince >= turnTimeout {
		t.Set(false)
	}
	if n = min(t.owed, room); n == 0 {
		t.reservedSince = 0
		return 0, Never
	}
	if t.reservedSince == 0 {
		t.reservedSince = now
	}
	return n, t.reservedSince + turnTimeout
}
