package relay

import (
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// requestGap, times the other nodes of a topic, is the least time between two requests for help with
// a channel. Every node hears each, so all together make about 50 a second at most. A longer gap
// brings help later.
const requestGap = 20 * time.Millisecond

// announcer keeps this node's note up to date. The note tells all nodes which channels have
// consumers here, and which need more consumers. Only Run uses it.
type announcer struct {
	relay *Relay

	// channels has the local channels of wide topics, which are on too many nodes to subscribe at
	// each. No others are announced.
	channels map[*queue.Channel]*announced

	// upToDate is cleared when a flag changes, and set when the note has been announced again.
	upToDate bool
}

// announced is the state of one channel's flags.
type announced struct {
	// hash stands for the channel's name in notes.
	hash uint32

	// others is how many other nodes have the topic.
	others int

	// hasCrowd is what the channel was last told with SetCrowd: that nodes with consumers have not
	// subscribed.
	hasCrowd bool

	// behind is set if the channel needed help at the last poll. It asks only at the second such poll
	// in a row.
	behind bool

	// helpFlag is the announced request that more nodes subscribe. It is waiting if messages find no
	// consumer, queueing if they queue up at consumers that have room, and otherwise 0.
	helpFlag channelFlags

	// consumed is set if the channel has local consumers that take relayed messages.
	consumed bool

	// requestedAt is when helpFlag was last raised or changed; see requestGap.
	requestedAt time.Time
}

// set records whether a channel has consumers, for this node's next announcement. The more nodes have the topic, the
// less often the channel may announce that it needs help, because all of them hear that.
func (a *announcer) set(c *queue.Channel, otherNodes int, consumed bool) {
	state := a.channels[c]
	if state == nil {
		state = &announced{hash: channelName{c.Topic(), c.Name()}.hash()}
		a.channels[c] = state
	}
	a.upToDate = a.upToDate && state.consumed == consumed
	state.others, state.consumed = otherNodes, consumed
}

// remove stops announcing a channel. That changes the announcement only if the channel had a flag set.
func (a *announcer) remove(c *queue.Channel) {
	if state := a.channels[c]; state != nil {
		a.upToDate = a.upToDate && !state.consumed && state.helpFlag == 0
		c.SetCrowd(false)
		delete(a.channels, c)
	}
}

// poll asks other nodes for help with each channel that was behind at two polls in a row, by flagging
// it. It withdraws that as soon as the channel has caught up, because ever more nodes subscribe while
// it lasts.
func (a *announcer) poll() {
	notes := sync.OnceValue(a.relay.o.Board.Notes)
	for c, state := range a.channels {
		helpFlag, subscribers := a.relay.needOfHelp(c)
		mayRequest := state.behind && time.Since(state.requestedAt) >= requestGap*time.Duration(state.others)
		switch {
		case state.helpFlag != 0 && helpFlag == 0:
			state.helpFlag, a.upToDate = 0, false
		case state.helpFlag != helpFlag && mayRequest:
			state.helpFlag, state.requestedAt, a.upToDate = helpFlag, time.Now(), false
		}
		state.behind = helpFlag != 0
		// With fewer subscribers than a source node's permanent subscribers and no consumer of its
		// own, no further node can have any.
		hasCrowd := subscribers < state.others && (subscribers >= permanentSubscribers || (subscribers > 0 && state.consumed))
		if hasCrowd && helpFlag != 0 { // only now is it worth reading all notes
			hasCrowd = subscribers < a.consumingNodes(notes(), state.hash)
		}
		if hasCrowd != state.hasCrowd {
			state.hasCrowd = hasCrowd
			c.SetCrowd(hasCrowd)
		}
	}
	a.announce()
}

// consumingNodes counts the other nodes that announce consumers of a channel.
func (a *announcer) consumingNodes(notes map[string]Note, hash uint32) (count int) {
	for node, note := range notes {
		if note.flagsOf(hash)&consumed != 0 && node != a.relay.o.Node {
			count++
		}
	}
	return count
}

// announce tells all nodes which channels have consumers here, and which have waiting messages, if that has changed.
func (a *announcer) announce() {
	if a.upToDate {
		return
	}
	all := map[uint32]channelFlags{}
	for _, state := range a.channels {
		if state.consumed {
			all[state.hash] |= consumed
		}
		if state.helpFlag != 0 {
			all[state.hash] |= state.helpFlag
		}
	}
	a.relay.o.Board.Announce(encodeNote(all))
	a.upToDate = true
}
