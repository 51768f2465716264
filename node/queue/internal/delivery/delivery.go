// Package delivery names deliveries and their outcomes, and keeps what is needed to recover them
// after a failover.
package delivery

import (
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Outcome is the result of a delivery.
type Outcome uint8

// Relays send these numbers to other nodes, except for Kept and Superseded. A node ignores those
// that it does not know.
const (
	Finished   Outcome = iota
	Requeued           // its consumer or its channel has put it back; it goes to the end of its queue
	TimedOut           // the consumer did not answer
	Touched            // the consumer needs more time
	Returned           // no consumer got it, so this was no attempt; it keeps its place
	Kept               // the channel still has its copy, in flight or deferred
	Superseded         // a later delivery has taken its place, so its source node needs no answer
	Abandoned          // its consumer is gone, so its source node runs the rest of its timeout

	// A verdict is a kind of requeue. A relay answers Requeued, and sends the verdict with the failure.
	Rejected  // the message can never succeed, so it is given up at once
	Postponed // it is too early for the message, so this was neither an attempt nor a failure

	// Reclaimed travels like a verdict. An operator has requeued the message at its consumer's node.
	Reclaimed

	// CutOff travels like a verdict too. The consumer's node stops, which ends the delivery unless an
	// answer comes first.
	CutOff

	// Dropped travels like a verdict on Finished. The consumer's node has removed a relayed message that
	// no worker has finished, so its source node removes it too, and records no success.
	Dropped
)

// IsVerdict reports whether o is Rejected or Postponed.
func (o Outcome) IsVerdict() bool { return o == Rejected || o == Postponed }

// WithoutVerdict returns Requeued for a verdict, Finished for Dropped, and otherwise o.
func (o Outcome) WithoutVerdict() Outcome {
	switch {
	case o.IsVerdict():
		return Requeued
	case o == Dropped:
		return Finished
	}
	return o
}

// WithVerdict reverses WithoutVerdict for a requeue. It ignores an unknown verdict.
func (o Outcome) WithVerdict(verdict Outcome) Outcome {
	if o == Requeued && verdict.IsVerdict() {
		return verdict
	}
	return o
}

// Reason returns the words by which users are told how a delivery has failed, or "" for any other outcome.
func (o Outcome) Reason() string {
	switch o {
	case Requeued:
		return "requeued"
	case TimedOut:
		return "timed out"
	case Rejected:
		return "rejected"
	}
	return ""
}

// Delivery names one attempt to deliver a message. It travels between nodes.
type Delivery struct {
	ID message.ID `json:"id"`

	// Published is the message's timestamp, which tells it from others with its id.
	Published int64 `json:"published"`

	Attempt uint16 `json:"attempt"`
}

// Of returns the latest delivery of a message.
func Of(m *message.Message) Delivery { return Delivery{m.ID, m.Timestamp, m.Attempts} }

// Claim says what a consumer has done with a delivery. It travels between nodes.
//
// The asking node makes one with the outcome Kept for nodes that it could not ask. Left then says
// how long they are worth waiting for.
type Claim struct {
	Delivery

	// Outcome is Finished, Requeued, Returned or, while the consumer has the message, Touched.
	Outcome Outcome `json:"outcome"`

	// Left is the time until the delivery times out.
	Left time.Duration `json:"left,omitempty"`

	// Delay is the delay that a REQ asked for, and Ago the time since that REQ.
	Delay time.Duration `json:"delay,omitempty"`
	Ago   time.Duration `json:"ago,omitempty"`

	// Verdict is Rejected or Postponed if the REQ said so, CutOff while a consumer has the message
	// at a stopping node, Dropped if Finished is no worker's answer, and otherwise zero.
	Verdict Outcome `json:"verdict,omitempty"`

	// Failure names the worker of a last attempt, for its dead letter.
	Failure Failure `json:"failure,omitzero"`
}

// Claims holds the claim that takes precedence for each delivery.
type Claims map[Delivery]*Claim

// weights decide between claims to one attempt, which is made again after it was returned or
// postponed, or if a journal has missed it.
var weights = map[Outcome]int{Returned: 1, Kept: 2, Postponed: 3, Requeued: 4, Rejected: 5, Finished: 6, Touched: 7}

func (c *Claim) weight() int { return weights[c.Outcome.WithVerdict(c.Verdict)] }

// outweighs reports whether c takes precedence over other, which may be nil. Of two equal answers
// the later one does.
func (c *Claim) outweighs(other *Claim) bool {
	return other == nil || c.weight() > other.weight() || (c.weight() == other.weight() && c.Ago < other.Ago)
}

// Resolve picks one claim for each delivery, where nodes report different outcomes for it. It
// ignores unknown outcomes.
func Resolve(all []Claim) Claims {
	best := Claims{}
	for _, claim := range all {
		if claim.weight() > 0 && claim.outweighs(best[claim.Delivery]) {
			best[claim.Delivery] = &claim
		}
	}
	return best
}
