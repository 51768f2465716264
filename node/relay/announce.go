package relay

import (
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// markGap, times the nodes of a topic, is how long a channel is not marked as waiting again. Every node hears every mark, so all owners of a
// channel together set no more than 50 a second.
const markGap = 20 * time.Millisecond

// announcer keeps this node's note up to date. Only Run uses it.
type announcer struct {
	relay    *Relay
	channels map[*queue.Channel]*announced // those of wide topics
	current  bool                          // the note has all marks
}

// announced is the state of one channel's marks.
type announced struct {
	hash     uint32
	gap      time.Duration
	behind   bool // at the last look
	waiting  bool
	consumed bool
	markedAt time.Time
}

// set adds or updates a channel of a wide topic, which some other nodes have.
func (a *announcer) set(c *queue.Channel, others int, consumed bool) {
	one := a.channels[c]
	if one == nil {
		one = &announced{hash: channelName{c.Topic(), c.Name()}.hash()}
		a.channels[c] = one
	}
	a.current = a.current && one.consumed == consumed
	one.gap, one.consumed = markGap*time.Duration(others), consumed
}

func (a *announcer) remove(c *queue.Channel) {
	if one := a.channels[c]; one != nil {
		a.current = a.current && !one.consumed && !one.waiting
		delete(a.channels, c)
	}
}

// look marks the channels that have been behind since the last look. A mark ends at once, because it calls ever more nodes.
func (a *announcer) look() {
	for c, one := range a.channels {
		behind := a.relay.isBehind(c)
		switch {
		case one.waiting && !behind:
			one.waiting, a.current = false, false
		case !one.waiting && behind && one.behind && time.Since(one.markedAt) >= one.gap:
			one.waiting, one.markedAt, a.current = true, time.Now(), false
		}
		one.behind = behind
	}
	a.announce()
}

// announce publishes the note if it has changed.
func (a *announcer) announce() {
	if a.current {
		return
	}
	all := map[uint32]marks{}
	for _, one := range a.channels {
		if one.consumed {
			all[one.hash] |= consumed
		}
		if one.waiting {
			all[one.hash] |= waiting
		}
	}
	a.relay.o.Board.Announce(encodeNote(all))
	a.current = true
}
