package registry

import (
	"cmp"
	"slices"
	"sync"
)

// producerKey identifies a producer by a node's id, and the id of a stock nsqd there or nodeItself.
type producerKey struct{ owner, nsqd string }

// producer is a node's own nsqd, or a stock one that registered with a node. It never changes: a new description makes a new one.
type producer struct {
	Producer
	producerKey

	// draining is set while publishers should go elsewhere, and stopping if a stop is the reason.
	draining, stopping bool

	// relays is set if the producer is a node that relays messages to the consumers of other nodes.
	relays bool

	sidecar bool

	// silent is set for a registered nsqd that has stopped pinging. Lookups leave it out.
	silent bool

	// json is the encoded Producer, from which answers are put together.
	json []byte
}

// address identifies a producer, whichever nodes it has registered with.
type address struct {
	host string
	port int
}

func (p *producer) address() address { return address{p.BroadcastAddress, p.TCPPort} }

func (p *producer) isNode() bool { return p.nsqd == nodeItself }

func (p *producer) leavesForGood() bool { return p.draining && !p.stopping }

func (p *producer) canRelay() bool { return p.relays }

func (p *producer) isRelayingSidecar() bool { return p.relays && p.sidecar }

// canStandIn reports whether lookups may send consumers to p for a topic that is only on sidecars: p
// is a permanent node that relays and is not draining.
func (p *producer) canStandIn() bool { return p.relays && !p.sidecar && !p.draining }

// compareProducers sorts by address. Of those with one address, nodes come first.
func compareProducers(a, b *producer) int {
	if a.address() != b.address() {
		return cmp.Or(cmp.Compare(a.BroadcastAddress, b.BroadcastAddress), cmp.Compare(a.TCPPort, b.TCPPort))
	}
	return cmp.Or(cmp.Compare(bit(b.isNode()), bit(a.isNode())), cmp.Compare(a.owner, b.owner), cmp.Compare(a.nsqd, b.nsqd))
}

// sortAndDedupe sorts producers in place and removes repetitions. An nsqd that has registered with several nodes is listed as one of them sees
// it, and a node that also registers is listed as the node. Two connections to one node stay two entries, as with a stock nsqlookupd.
func sortAndDedupe(all []*producer) []*producer {
	slices.SortFunc(all, compareProducers)
	list := all[:0]
	for _, p := range all {
		if len(list) == 0 || !p.repeats(list[len(list)-1]) {
			list = append(list, p)
		}
	}
	return list
}

// repeats reports whether p is a further registration of a producer that is already listed: as a node, or through
// another node.
func (p *producer) repeats(listed *producer) bool {
	return !p.isNode() && p.address() == listed.address() && (listed.isNode() || listed.owner != p.owner)
}

// producerSet holds all producers that are up. Its lists are made at their first use, without the registry's lock.
type producerSet struct {
	// all returns the producers sorted by address, without repetitions.
	all func() []*producer

	// publishers returns the producers that are not draining, the nearest first.
	publishers func() []*producer

	// json returns the result of publishers as a JSON array.
	json func() []byte

	// standIns returns the permanent nodes that lookups may list for a topic on sidecars. It
	// returns nil if no sidecar relays.
	standIns func() []*producer

	// self is this node, or nil if lookups do not list it.
	self *producer
}

// newProducerSet returns lazily built lists of all live producers, and of those that take publishes, nearest first.
func newProducerSet(up []*producer, here Node) *producerSet {
	s := &producerSet{}
	s.all = sync.OnceValue(func() []*producer { return sortAndDedupe(up) })
	s.publishers = sync.OnceValue(func() []*producer {
		list := slices.DeleteFunc(slices.Clone(s.all()), func(p *producer) bool { return p.draining })
		slices.SortStableFunc(list, func(a, b *producer) int { return cmp.Compare(here.distance(a), here.distance(b)) })
		return list
	})
	s.json = sync.OnceValue(func() []byte { return appendProducers(nil, s.publishers()) })
	s.standIns = sync.OnceValue(func() []*producer {
		if !slices.ContainsFunc(s.all(), (*producer).isRelayingSidecar) {
			return nil
		}
		return slices.DeleteFunc(slices.Clone(s.all()), func(p *producer) bool { return !p.canStandIn() })
	})
	return s
}

// distance returns 0 for a producer in the node's zone, 1 in its region, and 2 elsewhere.
func (n Node) distance(p *producer) int {
	switch {
	case n.Zone != "" && p.TopologyZone == n.Zone && p.TopologyRegion == n.Region:
		return 0
	case n.Region != "" && p.TopologyRegion == n.Region:
		return 1
	}
	return 2
}
