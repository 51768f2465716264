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
//	manager.go     runs the leases and ledgers of a node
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
	InFlight int     `json:"in_flight,omitempty"`
	Rate     float64 `json:"rate,omitempty"` // deliveries in a second
}

// bounded returns the limit with numbers that updates can carry. No channel reaches larger ones.
func (l Limit) bounded() Limit {
	l.InFlight, l.Rate = min(l.InFlight, maxCount), min(l.Rate, maxCount)
	return l
}

// Use describes the work of a channel on this node.
type Use struct {
	InFlight int  // deliveries of this node that have no answer yet, wherever their consumers are
	Waiting  int  // messages that only the limits or a lack of consumers hold back
	Room     int  // how many of those the consumers on this node would take
	Relayed  bool // Room may be too low: other nodes have consumers too, or their messages fill those here

	// A delivery can outlive the node that has made it, or that node's leadership. A node that knows of it then counts
	// it as a stray. If a new leader adopts it, it is part of that node's InFlight too, and must not count twice.
	Strays, Adopted int
	Recovering      bool // deliveries may be about to be adopted
}

// Channel is the user of a Lease.
type Channel interface {
	// Visit calls f with the lock that guards the lease. If f returns true, the channel may deliver more than before.
	Visit(f func(Use) (raised bool))
}

const (
	renewPeriod = 500 * time.Millisecond // between two reports of a node that holds or wants something
	leaseTime   = 3 * time.Second        // from a report until the grant that answers it expires
	silenceTime = 5 * time.Second        // without a report, after which a coordinator takes a lease back; above leaseTime
	idleTime    = 2 * time.Second        // without work, after which a node gives its lease back
	patience    = 3 * time.Second        // with a live node that does not cooperate; then it counts as the other side of a split
	strayTime   = time.Second            // after a node's death, for the others to report the deliveries that it has left

	turnTime  = 100 * time.Millisecond // for which a node keeps a slot although another node has none
	offerTime = 500 * time.Millisecond // for a consumer on another node to take a message that the lease allows
	burstTime = 100 * time.Millisecond // of a rate that may be saved up, so that a late consumer loses none
)

// burst returns how many tokens a rate may save up if deliveries can be that late.
func burst(rate float64, late time.Duration) float64 { return 1 + rate*late.Seconds() }

// divide divides total as evenly as the needs allow. The first ones get the remainder of an uneven division.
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
