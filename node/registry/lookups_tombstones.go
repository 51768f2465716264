package registry

import (
	"net"
	"strconv"

	"github.com/nsqmesh/nsqmesh/internal/names"
)

// TombstoneProducer hides the producers of a topic at node ("address:port" of their HTTP) for the tombstone lifetime. Doing it
// again restarts the time.
func (lk *Lookups) TombstoneProducer(topic, node string) {
	lk.r.mu.Lock()
	defer lk.r.commitAndUnlock()
	for of, stamp := range lk.tombstoneTargets(topic, node) {
		t := tombstone{of.doc.generation, stamp}
		lk.r.put(key(kindTombstone, topic, of.doc.owner, of.nsqd), t.encode(lk.r.own.owner), lk.r.opts.TombstoneLifetime)
	}
}

// UntombstoneProducer removes the tombstones that TombstoneProducer set on this node. Those of other nodes are not affected.
func (lk *Lookups) UntombstoneProducer(topic, node string) {
	lk.r.mu.Lock()
	defer lk.r.commitAndUnlock()
	for of := range lk.tombstoneTargets(topic, node) {
		lk.r.remove(key(kindTombstone, topic, of.doc.owner, of.nsqd))
	}
}

// tombstoneTargets returns the producers at the HTTP address node, each with the timestamp of the registration to hide.
// A node without the topic gets a dummy timestamp: its tombstone hides no registration. It still keeps the node from
// standing in for others, and limits a following delete to that node.
func (lk *Lookups) tombstoneTargets(topic, node string) map[*source]Stamp {
	if !names.ValidTopic(topic) {
		return nil
	}
	found := map[*source]Stamp{}
	for _, ofDocument := range lk.r.index.sources {
		if s := ofDocument[nodeItself]; s != nil && s.producer != nil && s.producer.servesHTTPAt(node) {
			found[s] = Stamp{Node: lk.r.own.owner}
		}
	}
	for stmt := range lk.r.index.state(topic).holders("") {
		if stmt.from.producer.servesHTTPAt(node) {
			found[stmt.from] = stmt.stamp
		}
	}
	return found
}

// servesHTTPAt compares addresses as stock does, by text. An IPv6 address may have brackets, as nsqadmin sends it, or none.
func (p *producer) servesHTTPAt(address string) bool {
	port := strconv.Itoa(p.HTTPPort)
	return address == p.BroadcastAddress+":"+port || address == net.JoinHostPort(p.BroadcastAddress, port)
}

// Tombstoned reports whether a tombstone for a topic names this node. It stays true until the tombstone expires or is
// removed, even if the topic has been created again and lookups list the node.
func (lk *Lookups) Tombstoned(topic string) bool {
	lk.r.mu.Lock()
	defer lk.r.mu.Unlock()
	t := lk.r.index.topics[topic]
	return t != nil && len(t.tombstones[producerKey{owner: lk.r.own.owner}]) > 0
}
