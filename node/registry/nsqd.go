package registry

import (
	"slices"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/node/names"
)

// RegisteredNsqd is a stock nsqd that is connected to this node and registers its topics here. Each connection counts as a separate nsqd.
type RegisteredNsqd struct {
	r        *Registry
	id       string
	producer Producer
	lastPing instant
	pinged   time.Time // shown by /debug only
	silent   bool
	gone     bool
}

// Identify adds a stock nsqd.
func (r *Registry) Identify(p Producer) *RegisteredNsqd {
	r.mu.Lock()
	defer r.commit()
	r.lastNsqd++
	n := &RegisteredNsqd{r: r, id: strconv.FormatUint(r.lastNsqd, 10), producer: p}
	r.nsqds[n.id] = n
	n.recordPing()
	n.publish()
	return n
}

func (n *RegisteredNsqd) publish() { n.r.put(key(kindNsqd, n.id), encodeNsqd(n.producer, n.silent), 0) }

func (n *RegisteredNsqd) recordPing() {
	n.lastPing, n.pinged = n.r.clock.now(), time.Now()
	n.r.clock.schedule(n.lastPing + n.r.opts.InactiveProducerTimeout + 1)
}

// Ping records a sign of life. An nsqd that was hidden is shown again.
func (n *RegisteredNsqd) Ping() {
	n.r.mu.Lock()
	defer n.r.commit()
	if n.gone {
		return
	}
	n.recordPing()
	if n.silent {
		n.silent = false
		n.publish()
	}
}

// hideSilent hides the registered nsqds that did not ping for longer than the timeout.
func (r *Registry) hideSilent(now instant) {
	for _, n := range r.nsqds {
		due := n.lastPing + r.opts.InactiveProducerTimeout + 1
		switch {
		case n.silent:
		case now >= due:
			n.silent = true
			n.publish()
		default:
			r.clock.schedule(due)
		}
	}
}

// Register adds a topic, and a channel of it if that is not "". One that is registered already stays as it is, tombstone
// included.
func (n *RegisteredNsqd) Register(topic, channel string) {
	n.r.mu.Lock()
	defer n.r.commit()
	if n.gone {
		return
	}
	n.register(kindNsqdTopic, topic, "")
	if channel != "" {
		n.register(kindNsqdChannel, topic, channel)
	}
}

func (n *RegisteredNsqd) register(kind byte, topic, channel string) {
	for _, k := range []string{key(kind, n.id, topic, channel), key(kindName, topic, channel)} {
		if _, had := n.r.ownStamp(k); !had {
			n.r.put(k, stamped{stamp: n.r.nextStamp()}.encode(n.r.own.owner), 0)
		}
	}
}

// Unregister removes the nsqd from a channel, or from the topic and all its channels if channel is "". The names stay known,
// except for ephemeral ones that no nsqd has any more.
func (n *RegisteredNsqd) Unregister(topic, channel string) {
	n.r.mu.Lock()
	defer n.r.commit()
	for _, k := range n.r.index.ownKeys(topic) {
		s, _ := parseKey(k)
		if s.nsqd != n.id || channel != "" && s.channel != channel {
			continue
		}
		n.r.remove(k)
		if names.Ephemeral(s.channel) && !n.r.nsqdHas(topic, s.channel) {
			n.r.remove(key(kindName, topic, s.channel))
		}
	}
	if channel == "" && names.Ephemeral(topic) && !n.r.nsqdHas(topic, "") {
		n.r.removeTopicEntries(topic, kindName, nil) // with its channels, which would stay listed forever
	}
}

// nsqdHas reports whether any registered nsqd has a topic, or a channel of it.
func (r *Registry) nsqdHas(topic, channel string) bool {
	return slices.ContainsFunc(r.index.ownKeys(topic), func(k string) bool {
		s, _ := parseKey(k)
		return s.nsqd != "" && s.kind != kindTombstone && s.channel == channel
	})
}

// Disconnect removes the nsqd and its registrations. All names stay known.
func (n *RegisteredNsqd) Disconnect() {
	n.r.mu.Lock()
	defer n.r.commit()
	if n.gone {
		return
	}
	n.gone = true
	delete(n.r.nsqds, n.id)
	for k, e := range n.r.own.entries {
		if s, _ := parseKey(k); s.nsqd == n.id && s.kind != kindTombstone && !e.deleted {
			n.r.remove(k)
		}
	}
}
