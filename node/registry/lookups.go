package registry

import (
	"container/list"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
)

// Lookups answers what an nsqlookupd is asked, from views that it builds at the first read after a change. It also keeps the
// stock nsqds that have registered with this node.
type Lookups struct {
	r *Registry

	// nsqds holds the stock nsqds that are connected to this node, by id.
	nsqds map[string]*RegisteredNsqd

	// pinging lists the *RegisteredNsqd that are not silent, the next to time out first.
	pinging list.List

	// lastNsqd is the id that the newest registered nsqd was given.
	lastNsqd uint64
}

func newLookups(r *Registry) *Lookups { return &Lookups{r: r, nsqds: map[string]*RegisteredNsqd{}} }

// Known reports whether lookups list a channel, or the topic if channel is empty. That includes a
// name that no node has now, if it was created for the mesh or is kept from an earlier producer.
func (lk *Lookups) Known(topic, channel string) bool {
	lk.r.mu.Lock()
	defer lk.r.mu.Unlock()
	return lk.known(topic, channel)
}

func (lk *Lookups) known(topic, channel string) bool { return lk.r.index.state(topic).knows(channel) }

// Count returns how many topics the mesh knows, and how many channels of one of them.
func (lk *Lookups) Count(topic string) (topics, channels int) {
	v := lk.View()
	if t := v.Topic(topic); t != nil {
		channels = len(t.channels)
	}
	return v.topics.len(), channels
}

var noProducers = []byte(`{"channels":[],"producers":[]}`)

// LookupJSON returns the answer to /lookup, nil for an unknown topic. A topic that was deleted through an nsqd's port is known
// and has no producers, as with stock nsqd, where only a delete on the nsqlookupd removes the name. Clients rely on that:
// nsq.js ends its process when a lookup fails.
func (lk *Lookups) LookupJSON(topic string) []byte {
	if t := lk.View().Topic(topic); t != nil {
		return t.LookupJSON()
	}
	lk.r.mu.Lock()
	defer lk.r.mu.Unlock()
	if i, ok := lk.r.Intents.findIntent(Delete, topic, ""); ok && i.ByNsqd {
		return noProducers
	}
	return nil
}

// Channels returns the names of all known channels of a topic, without the ephemeral ones and
// those that are left only on departed nodes after a delete.
func (lk *Lookups) Channels(topic string) []string {
	lk.r.mu.Lock()
	defer lk.r.mu.Unlock()
	s := lk.r.index.state(topic)
	return slices.DeleteFunc(s.channels(), func(name string) bool { return names.Ephemeral(name) || s.isLeftOver(name) })
}

// Registrations returns all registrations by "category:topic:channel", including those of producers that are down, as /debug of an
// nsqlookupd shows them. Times are by this node's clock.
func (lk *Lookups) Registrations() map[string][]api.Registration {
	lk.r.mu.Lock()
	defer lk.r.mu.Unlock()
	all := map[string][]api.Registration{}
	for from := range lk.r.index.allSources {
		if from.producer != nil {
			all["client::"] = append(all["client::"], lk.registration(from))
		}
	}
	for topic := range lk.r.index.topics {
		s := lk.r.index.state(topic)
		for stmt := range s.holders("") {
			reg := lk.registration(stmt.from)
			if placed, hidden := s.tombstoneOf(stmt); hidden {
				reg.Tombstoned = true
				placedAt := placed.expires - lk.r.opts.TombstoneLifetime
				reg.TombstonedAt = time.Now().Add(placedAt - lk.r.clock.now()).UnixNano()
			}
			all["topic:"+topic+":"] = append(all["topic:"+topic+":"], reg)
		}
		for _, channel := range s.channels() {
			k := "channel:" + topic + ":" + channel
			for stmt := range s.holders(channel) {
				all[k] = append(all[k], lk.registration(stmt.from))
			}
		}
	}
	return all
}

// registration describes a producer for /debug. LastUpdate is the last ping of a stock nsqd that is
// connected to this node, and otherwise the updatedAt of the document that lists the producer. r.mu
// is held.
func (lk *Lookups) registration(from *source) api.Registration {
	p, heard := from.producer, from.doc.updatedAt
	if n := lk.nsqds[from.nsqd]; n != nil && from.doc == lk.r.own {
		heard = n.pinged
	}
	return api.Registration{
		BroadcastAddress: p.BroadcastAddress, Hostname: p.Hostname, HTTPPort: p.HTTPPort, ID: p.RemoteAddress, LastUpdate: heard.UnixNano(),
		TCPPort: p.TCPPort, TombstonedAt: time.Time{}.UnixNano(), Region: p.TopologyRegion, Zone: p.TopologyZone, Version: p.Version,
	}
}
