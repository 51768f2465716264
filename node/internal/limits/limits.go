// Package limits decides how much of a channel's max-in-flight and max-rate each node may use. It knows nothing about
// messages, and opens no connections.
//
// Each topic has a coordinator, which all nodes work out from the list of members. A node that has work for a limited
// channel reports that, and the coordinator grants it slots and tokens. A slot allows one message in flight, again and
// again. A token allows one delivery. The coordinator passes either on only after its holder has reported it free, so
// the sum stays within the limit. A node that is the only one to report gets the whole limit, and only renews it.
//
//	lease.go      what a node holds of one channel's limits
//	ledger.go     what the coordinator knows of all holders; slots.go and tokens.go divide the two limits
//	manager.go    runs the leases and ledgers of a node
//	mesh.go       the members, and which of them is the coordinator
//	transport.go  the updates that nodes send each other
//
// Nothing is stored. A new coordinator asks the topic's nodes what they hold before it grants more.
package limits

import "time"

// Name identifies a channel.
type Name struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel"`
}

// Limit is what a policy allows a channel in the whole mesh. A field that is 0 sets no limit.
type Limit struct {
	InFlight int `json:"in_flight,omitempty"`

	// Rate is in deliveries per second.
	Rate float64 `json:"rate,omitempty"`
}

// bounded returns the limit with numbers that updates can carry. No channel reaches larger ones.
func (l Limit) bounded() Limit {
	l.InFlight, l.Rate = min(l.InFlight, maxCount), min(l.Rate, maxCount)
	return l
}

// Use describes the work of a channel on this node.
type Use struct {
	// InFlight counts this node's deliveries that have no answer yet, wherever their consumers are.
	InFlight int

	// Waiting counts the messages that only the limits or a lack of consumers hold back.
	Waiting int

	// Room is how many of those the consumers on this node would take.
	Room int

	// Relayed is set if Room may be too low: other nodes have consumers too, or their messages fill
	// those here.
	Relayed bool

	// Strays counts the deliveries that this node knows of, and that have outlived the node that made
	// them or its leadership. They still count towards max-in-flight.
	Strays int

	// Adopted counts the strays that this node has taken over as the new leader. They are part of
	// InFlight too, and must not count twice.
	Adopted int

	// Recovering is set while deliveries may be about to be adopted. No free slot is granted meanwhile.
	Recovering bool
}

// Channel is the user of a Lease.
type Channel interface {
	// Visit calls f with the lock that guards the lease. If f returns true, the channel may deliver more than before.
	Visit(f func(Use) (raised bool))
}

const (
	// renewPeriod is the longest time between two reports of a node that holds or wants something.
	renewPeriod = 500 * time.Millisecond

	// leaseTime is the time from a report until the grant that answers it expires.
	leaseTime = 3 * time.Second

	// silenceTime is how long a coordinator waits for a report before it takes a lease back. It
	// exceeds leaseTime.
	silenceTime = 5 * time.Second

	// idleTime is how long a node keeps its lease without work.
	idleTime = 2 * time.Second

	// patience is how long to wait for a live node that does not answer. It then counts as the other
	// side of a split.
	patience = 3 * time.Second

	// strayTime is how long the other nodes get to report the deliveries that a dead one has left.
	strayTime = time.Second

	// turnTime is how long a node keeps a slot although another node has none.
	turnTime = 100 * time.Millisecond

	// offerTime is how long a consumer on another node gets to take a message that the lease allows.
	offerTime = 500 * time.Millisecond

	// burstTime is for how long the tokens of a rate may be saved up, so that a late consumer loses none.
	burstTime = 100 * time.Millisecond
)

// burst returns how many tokens a rate may save up if deliveries can be that late.
func burst(rate float64, late time.Duration) float64 { return 1 + rate*late.Seconds() }

// divide splits total as evenly as the needs allow. The first ones get the remainder of an uneven division.
func divide(total int, needs []int) []int {
	parts := make([]int, len(needs))
	for total > 0 {
		unmet := 0
		for i, need := range needs {
			if parts[i] < need {
				unmet++
			}
		}
		if unmet == 0 {
			break
		}
		each := max(total/unmet, 1)
		for i, need := range needs {
			n := max(min(each, need-parts[i], total), 0)
			parts[i] += n
			total -= n
		}
	}
	return parts
}

// earliestTimer calls a function at the earliest of the times that it was set to since it last did.
type earliestTimer struct {
	timer *time.Timer
	at    time.Time
}

func (a *earliestTimer) set(now, at time.Time, fire func()) {
	if a.at.After(now) && !at.Before(a.at) {
		return
	}
	a.stop()
	a.at, a.timer = at, time.AfterFunc(at.Sub(now), fire)
}

func (a *earliestTimer) stop() {
	if a.timer != nil {
		a.timer.Stop()
	}
}
