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
	View    *View
	Relayed func(topic string) bool // reports whether the topic's policy allows the relay

	// The address by which a client outside the mesh's network reaches this node. The host is empty for other clients.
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
		return t.answerWith(r.throughExternal(t.listed(), (*producer).canRelay))
	}
	if standIn := r.standIn(topic, t); standIn != nil {
		return t.answerWith(append([]*producer{standIn}, t.listed()...))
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
	return t.answerWith(r.throughExternal(r.View.publishersOf(t), anyProducer))
}

// PublishersJSON lists where to publish a topic without tombstones.
func (r Routes) PublishersJSON() []byte {
	if !r.isExternal() {
		return r.View.PublishersJSON()
	}
	return appendProducers(nil, r.throughExternal(r.View.producers.publishers(), anyProducer))
}

// Basis encodes the facts, other than policies, that can change the answer for a topic that has not changed itself.
// It is empty if the answers are those of the View.
func (r Routes) Basis() (basis []byte) {
	if r.isExternal() {
		basis = strconv.AppendBool(r.external().json, r.self().draining)
	}
	for _, p := range r.View.producers.standIns() {
		basis = append(basis, p.json...)
	}
	return basis
}

func anyProducer(*producer) bool { return true }

func (r Routes) self() *producer { return r.View.producers.self }

func (r Routes) isExternal() bool { return r.ExternalHost != "" && r.self() != nil }

// servesOutside reports whether the client is outside, and this node may relay a topic to it.
func (r Routes) servesOutside(t *TopicView) bool {
	return r.isExternal() && r.self().canRelay() && !t.hasTombstoneFor(r.self())
}

// external returns this node under its external address.
func (r Routes) external() *producer {
	p := &producer{Producer: r.self().Producer}
	p.BroadcastAddress, p.TCPPort = r.ExternalHost, r.ExternalPort
	p.RemoteAddress = net.JoinHostPort(r.ExternalHost, strconv.Itoa(r.ExternalPort))
	p.json, _ = json.Marshal(p.Producer) // strings and numbers cannot fail
	return p
}

// throughExternal replaces the producers that the external address serves by that address. A draining node is about
// to stop serving, so it hides no other. It still names the address, which may be that of a load balancer.
func (r Routes) throughExternal(all []*producer, served func(*producer) bool) []*producer {
	list := []*producer{r.external()}
	for _, p := range all {
		if p != r.self() && (r.self().draining || !served(p)) {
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

// NeedsStandIn reports whether a sidecar has the topic, and no permanent node that would relay its messages has.
func (t *TopicView) NeedsStandIn() bool {
	listed := t.listed()
	return slices.ContainsFunc(listed, (*producer).isRelayingSidecar) &&
		!slices.ContainsFunc(listed, (*producer).canStandIn)
}

// hasTombstoneFor reports whether a tombstone keeps clients of the topic from a node, which need not have the topic.
func (t *TopicView) hasTombstoneFor(node *producer) bool {
	return slices.Contains(t.tombstonedNodes, node.owner) && !slices.Contains(t.listed(), node)
}
