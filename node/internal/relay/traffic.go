package relay

import (
	"cmp"
	"maps"
	"slices"
	"sync"
)

// Traffic counts the messages that a channel of this node received from another node and sent to it. The counts only rise while the
// channel exists and the mesh remembers that node.
type Traffic struct {
	Topic, Channel string

	// Node is the id of the other node.
	Node string

	Received, Sent uint64
}

type traffic struct {
	mu  sync.Mutex
	all map[trafficKey]*Traffic
}

type trafficKey struct {
	channelName

	// node is the other node, which the channel's messages came from or went to.
	node string
}

func (t *traffic) add(c channelName, node string, received, sent int) {
	if received+sent == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	key := trafficKey{c, node}
	one := t.all[key]
	if one == nil {
		one = &Traffic{Topic: c.topic, Channel: c.channel, Node: node}
		t.all[key] = one
	}
	one.Received += uint64(received)
	one.Sent += uint64(sent)
}

func (t *traffic) received(c channelName, node string) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if one := t.all[trafficKey{c, node}]; one != nil {
		return one.Received
	}
	return 0
}

// Stats returns the counts of relayed messages, sorted by topic, channel and node.
func (r *Relay) Stats() []Traffic {
	r.traffic.mu.Lock()
	defer r.traffic.mu.Unlock()
	all := make([]Traffic, 0, len(r.traffic.all))
	for _, one := range r.traffic.all {
		all = append(all, *one)
	}
	slices.SortFunc(all, func(a, b Traffic) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.Node, b.Node))
	})
	return all
}

// forgetGone drops the counts of deleted channels, and of nodes that the mesh has forgotten.
func (r *Relay) forgetGone() {
	r.traffic.mu.Lock()
	defer r.traffic.mu.Unlock()
	maps.DeleteFunc(r.traffic.all, func(key trafficKey, _ *Traffic) bool {
		_, alive := r.planner.peers[key.node]
		t := r.o.Broker.FindTopic(key.topic)
		return t == nil || t.FindChannel(key.channel) == nil || (!alive && r.o.Forgotten(key.node))
	})
}
