package registry

import (
	"container/list"
	"slices"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/names"
)

// RegisteredNsqd is a stock nsqd that is connected to this node and registers its topics here. Each connection counts as a separate nsqd.
type RegisteredNsqd struct {
	r *Registry

	// id is the number of the connection on this node, as the keys of its entries have it.
	id string

	// member is the nsqd's owner id if it is itself a node of some mesh, and otherwise empty.
	member string

	producer Producer

	// lastPing and pinged are the time of the last sign of life: on the monotonic clock for the
	// timeout, and on the wall clock for /debug. Registry.mu guards them and the fields below.
	lastPing instant
	pinged   time.Time

	// pingElement is the nsqd's place in Registry.pinging. It is nil while lookups hide the nsqd
	// because it has stopped pinging.
	pingElement *list.Element

	// gone is set once the nsqd has disconnected, or has turned out to be a member of this mesh.
	// Its commands are ignored from then on.
	gone bool
}

// Identify adds a stock nsqd that has sent IDENTIFY to this node's lookup port, and returns the
// handle for its further commands.
func (lk *Lookups) Identify(p Producer) *RegisteredNsqd { return lk.IdentifyMember(p, "") }

// IdentifyMember is like Identify for an nsqd that is a node with the owner id member, unless that is empty. Once that
// node has been seen alive in this mesh, its registrations are ignored: they would keep it listed after its death.
func (lk *Lookups) IdentifyMember(p Producer, member string) *RegisteredNsqd {
	lk.r.mu.Lock()
	defer lk.r.commitAndUnlock()
	if d := lk.r.docs.all[member]; d != nil && d.alive {
		return &RegisteredNsqd{r: lk.r, gone: true}
	}
	lk.lastNsqd++
	n := &RegisteredNsqd{r: lk.r, id: strconv.FormatUint(lk.lastNsqd, 10), member: member, producer: p}
	lk.nsqds[n.id] = n
	n.recordPing()
	return n
}

// ignoreRegistrationsOf removes the nsqds under which a node has registered before it was seen alive. r.mu is held.
func (lk *Lookups) ignoreRegistrationsOf(member string) {
	for _, n := range lk.nsqds {
		if n.member == member {
			n.remove()
		}
	}
}

// publish announces the stock nsqd to the mesh, and whether lookups should hide it because it has stopped pinging.
func (n *RegisteredNsqd) publish() {
	silent := n.pingElement == nil
	n.r.put(key(kindNsqd, n.id), encodeNsqd(n.producer, silent), noExpiry)
}

// silentAt returns the first instant at which the nsqd has not pinged for longer than the timeout.
func (n *RegisteredNsqd) silentAt() instant { return n.lastPing + n.r.opts.InactiveProducerTimeout + 1 }

// recordPing restarts the nsqd's timeout, and publishes the nsqd if it is new or was hidden. Registry.mu is held.
func (n *RegisteredNsqd) recordPing() {
	n.lastPing, n.pinged = n.r.clock.now(), time.Now()
	n.r.clock.schedule(n.silentAt())
	if n.pingElement != nil {
		n.r.Lookups.pinging.MoveToBack(n.pingElement)
		return
	}
	n.pingElement = n.r.Lookups.pinging.PushBack(n)
	n.publish()
}

// Ping records a sign of life. An nsqd that was hidden is shown again.
func (n *RegisteredNsqd) Ping() {
	n.r.mu.Lock()
	defer n.r.commitAndUnlock()
	if !n.gone {
		n.recordPing()
	}
}

// hideSilent hides the registered nsqds that did not ping for longer than the timeout.
func (lk *Lookups) hideSilent(now instant) {
	for lk.pinging.Len() > 0 {
		n := lk.pinging.Front().Value.(*RegisteredNsqd)
		if now < n.silentAt() {
			lk.r.clock.schedule(n.silentAt())
			return
		}
		lk.pinging.Remove(n.pingElement)
		n.pingElement = nil
		n.publish()
	}
}

// Register adds a topic, and a channel of it if that is not "". One that is registered already stays as it is, tombstone
// included.
func (n *RegisteredNsqd) Register(topic, channel string) {
	n.r.mu.Lock()
	defer n.r.commitAndUnlock()
	if n.gone {
		return
	}
	n.register(kindNsqdTopic, topic, "")
	if channel != "" {
		n.register(kindNsqdChannel, topic, channel)
	}
}

// register adds a registration, and an entry that keeps its name listed after the nsqd has gone. Registry.mu is held.
func (n *RegisteredNsqd) register(kind byte, topic, channel string) {
	isNew := n.r.Lookups.putNew(key(kind, n.id, topic, channel))
	if isNew {
		n.r.Lookups.putNew(key(kindName, topic, channel))
	}
}

// putNew adds the key k to this node's document with a new stamp, unless the document has it
// already. It reports whether it has added the key.
func (lk *Lookups) putNew(k string) bool {
	if lk.r.own.has(k) {
		return false
	}
	lk.r.putStamped(k, stamped{stamp: lk.r.nextStamp()}, noExpiry)
	return true
}

// Unregister removes the nsqd from a channel, or from the topic and all its channels if channel is "". The names stay known,
// except for ephemeral ones that no nsqd has any more.
func (n *RegisteredNsqd) Unregister(topic, channel string) {
	n.r.mu.Lock()
	defer n.r.commitAndUnlock()
	if n.gone {
		return
	}
	if channel != "" {
		n.unregisterChannel(topic, channel)
		return
	}
	for _, channel := range n.r.index.ownChannels(n.id, kindNsqdChannel, topic) {
		n.unregisterChannel(topic, channel)
	}
	n.r.remove(key(kindNsqdTopic, n.id, topic))
	if names.Ephemeral(topic) && !n.r.Lookups.nsqdHas(topic, "") {
		n.r.removeTopicEntries(topic, kindName, nil) // with its channels, which would stay listed forever
	}
}

func (n *RegisteredNsqd) unregisterChannel(topic, channel string) {
	n.r.remove(key(kindNsqdChannel, n.id, topic, channel))
	if names.Ephemeral(channel) && !n.r.Lookups.nsqdHas(topic, channel) {
		n.r.remove(key(kindName, topic, channel))
	}
}

// nsqdHas reports whether any nsqd that registered here has a topic, or a channel of it.
func (lk *Lookups) nsqdHas(topic, channel string) bool {
	t := lk.r.index.topics[topic]
	return t != nil && slices.ContainsFunc(t.name(channel).statements, func(stmt statement) bool {
		return stmt.from.doc == lk.r.own && stmt.from.nsqd != nodeItself
	})
}

// Disconnect removes the nsqd and its registrations. All names stay known.
func (n *RegisteredNsqd) Disconnect() {
	n.r.mu.Lock()
	defer n.r.commitAndUnlock()
	if !n.gone {
		n.remove()
	}
}

// remove withdraws the nsqd, and makes it ignore further commands. Registry.mu is held.
func (n *RegisteredNsqd) remove() {
	n.gone = true
	delete(n.r.Lookups.nsqds, n.id)
	if n.pingElement != nil {
		n.r.Lookups.pinging.Remove(n.pingElement)
	}
	for t := range n.r.index.source(n.r.own, n.id).topics {
		for _, channel := range n.r.index.ownChannels(n.id, kindNsqdChannel, t.topic) {
			n.r.remove(key(kindNsqdChannel, n.id, t.topic, channel))
		}
		n.r.remove(key(kindNsqdTopic, n.id, t.topic))
	}
	n.r.remove(key(kindNsqd, n.id))
}
