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
	note     string
}

// announced is the state of one channel's marks.
type announced struct {
	hash     uint32
	gap      time.Duration
	behind   bool // at the last look
	waiting  bool
	markedAt time.Time
}

// findChannels lists the channels of the wide topics.
func (a *announcer) findChannels(peers map[string]int) {
	known := a.channels
	a.channels = map[*queue.Channel]*announced{}
	if len(peers) <= eagerNodes {
		return
	}
	for _, t := range a.relay.o.Broker.Topics() {
		others := a.relay.ownersAmong(peers, t.Name())
		if 1+len(others) <= eagerNodes {
			continue
		}
		for _, c := range t.Channels() {
			one := known[c]
			if one == nil {
				one = &announced{hash: channelName{t.Name(), c.Name()}.hash()}
			}
			one.gap = markGap * time.Duration(len(others))
			a.channels[c] = one
		}
	}
}

// look marks the channels that have been behind since the last look. A mark ends at once, because it calls ever more nodes.
func (a *announcer) look() {
	changed := false
	for c, one := range a.channels {
		behind := a.relay.isBehind(c)
		switch {
		case one.waiting && !behind:
			one.waiting, changed = false, true
		case !one.waiting && behind && one.behind && time.Since(one.markedAt) >= one.gap:
			one.waiting, one.markedAt, changed = true, time.Now(), true
		}
		one.behind = behind
	}
	if changed {
		a.announce()
	}
}

// announce publishes the note if it has changed.
func (a *announcer) announce() {
	all := map[uint32]marks{}
	for c, one := range a.channels {
		if c.LocalConsumers().Relayed > 0 {
			all[one.hash] |= consumed
		}
		if one.waiting {
			all[one.hash] |= waiting
		}
	}
	if note := encodeNote(all); note != a.note {
		a.note = note
		a.relay.o.Board.Announce(note)
	}
}
