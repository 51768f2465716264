package registry

import (
	"encoding/json"
	"hash/crc32"
	"net"
	"slices"
	"strconv"
)

// Routes says where one client should connect. A View says where messages are, but the relay brings them to any node,
// so a client need not reach the nodes that have them.
type Routes struct {
	View *View

	// Relayed reports whether a topic's policy allows the relay.
	Relayed func(topic string) bool

	// ExternalHost and ExternalPort are the address by which a client outside the mesh's network
	// reaches this node. The host is empty for other clients.
	ExternalHost string
	ExternalPort int
}

// LookupJSON returns the answer to a consumer's /lookup, or nil if the view lacks the topic.
func (r Routes) LookupJSON(topic string) []byte {
	t := r.View.Topic(topic)
	if t == nil {
		return nil
	}
	if r.servesOutside(t) && slices.ContainsFunc(t.listed(), (*producer).canRelay) && r.Relayed(topic) {
		hidesOthers := slices.ContainsFunc(t.listed(), func(p *producer) bool { return r.hides(p, (*producer).canRelay) })
		return t.answerWith(r.throughExternal(r.external(!hidesOthers), t.listed(), (*producer).canRelay))
	}
	if standIn := r.standIn(topic, t); standIn != nil {
		// Scripts expect the topic at the first node. Consumers dial in order, and may be unable to reach any sidecar.
		const second = 1
		return t.answerWith(slices.Insert(slices.Clone(t.listed()), second, standIn))
	}
	return t.LookupJSON()
}

// PublishJSON returns the answer to a publisher's /lookup.
func (r Routes) PublishJSON(topic string) []byte {
	t := r.View.Topic(topic)
	if t == nil {
		t = &TopicView{}
	}
	if !r.isExternal() || t.hasTombstoneFor(r.self()) {
		return r.View.PublishJSON(topic)
	}
	return t.answerWith(r.throughExternal(r.external(true), r.View.publishersOf(t), anyProducer))
}

// PublishersJSON lists where to publish a topic without tombstones.
func (r Routes) PublishersJSON() []byte {
	if !r.isExternal() {
		return r.View.PublishersJSON()
	}
	return appendProducers(nil, r.throughExternal(r.external(true), r.View.producers.publishers(), anyProducer))
}

// Basis encodes the facts, other than policies, that can change the answer for a topic that has not changed itself.
// It is empty if the answers are those of the View.
func (r Routes) Basis() (basis []byte) {
	if r.isExternal() {
		basis = strconv.AppendBool(r.external(true).json, r.self().leavesForGood())
		basis = strconv.AppendBool(basis, r.self().stopping)
	}
	for _, p := range r.View.producers.standIns() {
		basis = append(basis, p.json...)
	}
	return basis
}

// LeadsToStoppingNode reports whether the answers name this node in the place of others, although it stops.
func (r Routes) LeadsToStoppingNode() bool { return r.isExternal() && r.self().stopping }

func anyProducer(*producer) bool { return true }

func (r Routes) self() *producer { return r.View.producers.self }

// isExternal reports whether the client is outside the mesh's network, and this node has an nsqd to
// offer it.
func (r Routes) isExternal() bool { return r.ExternalHost != "" && r.self() != nil }

// servesOutside reports whether the client is outside, and this node may relay a topic to it.
func (r Routes) servesOutside(t *TopicView) bool {
	return r.isExternal() && r.self().canRelay() && !t.hasTombstoneFor(r.self())
}

// external returns this node under its external address. An answer that hides other nodes with the topic must not have
// the HTTP port: a program that adds up /stats would take this node's depth for the whole, and had better fail.
func (r Routes) external(withHTTPPort bool) *producer {
	p := &producer{Producer: r.self().Producer}
	if !withHTTPPort {
		p.HTTPPort = 0
	}
	p.BroadcastAddress, p.TCPPort = r.ExternalHost, r.ExternalPort
	p.RemoteAddress = net.JoinHostPort(r.ExternalHost, strconv.Itoa(r.ExternalPort))
	p.json, _ = json.Marshal(p.Producer) // strings and numbers cannot fail
	return p
}

// hides reports whether an answer for an outside client omits p, because this node serves the client
// in p's place. served says for which producers it can. A node that is drained will not return,
// so it hides none.
func (r Routes) hides(p *producer, served func(*producer) bool) bool {
	return p != r.self() && !r.self().leavesForGood() && served(p)
}

// throughExternal returns the producers to list for an outside client: external, which is this node
// under its external address, and then the others of all that this node does not hide. A draining
// node still lists external, which may be the address of a load balancer.
func (r Routes) throughExternal(external *producer, all []*producer, served func(*producer) bool) []*producer {
	list := []*producer{external}
	for _, p := range all {
		if p != r.self() && !r.hides(p, served) {
			list = append(list, p)
		}
	}
	return list
}

// standIn returns the permanent node to list for a topic on sidecars, or nil if it needs none or there is none. That
// is this node if possible, since the client has just reached it.
func (r Routes) standIn(topic string, t *TopicView) *producer {
	candidates := r.View.producers.standIns()
	if len(candidates) == 0 || !t.NeedsStandIn() || !r.Relayed(topic) {
		return nil
	}
	candidates = slices.DeleteFunc(slices.Clone(candidates), t.hasTombstoneFor)
	switch {
	case len(candidates) == 0:
		return nil
	case slices.Contains(candidates, r.self()):
		return r.self()
	}
	return candidates[crc32.ChecksumIEEE([]byte(topic))%uint32(len(candidates))]
}

// MayStandIn reports whether lookups may list this node for a topic that no permanent node has. It stays true when the
// sidecars lose the topic, because a client may still be working through an earlier answer.
func (r Routes) MayStandIn(topic string) bool {
	t := r.View.Topic(topic)
	if t == nil || !slices.Contains(r.View.producers.standIns(), r.self()) {
		return false
	}
	return !slices.ContainsFunc(t.listed(), (*producer).canStandIn) && r.Relayed(topic)
}

// NeedsStandIn reports whether lookups should add a permanent node to relay the topic to consumers:
// a relaying sidecar has the topic, and no listed node is permanent, relays and is not draining.
func (t *TopicView) NeedsStandIn() bool {
	listed := t.listed()
	return slices.ContainsFunc(listed, (*producer).isRelayingSidecar) &&
		!slices.ContainsFunc(listed, (*producer).canStandIn)
}

// hasTombstoneFor reports whether a tombstone keeps clients of the topic from a node, which need not have the topic.
func (t *TopicView) hasTombstoneFor(node *producer) bool {
	return slices.Contains(t.tombstonedNodes, node.owner) && !slices.Contains(t.listed(), node)
}
