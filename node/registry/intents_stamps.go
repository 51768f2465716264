package registry

import "github.com/nsqmesh/nsqmesh/internal/seeded"

// Replicated journals keep the counters of creation stamps, because they outlive the nodes whose documents have the stamps.

// CreationCounter returns the logical time at which this node created a topic or channel, to compare with deletes. For
// a queue that is not registered yet, it returns the time of its original if it is being copied, and
// otherwise a time after all known deletes.
func (in *Intents) CreationCounter(topic, channel string) uint64 {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	if v, registered := in.r.registered(registrationKey(topic, channel)); registered {
		return v.stamp.Counter
	}
	if o := in.copying[topic]; o != nil && !o.had[channel] {
		return in.stampOfCopy(o, topic, channel).Counter
	}
	// The clock stays, because no other node would learn of that tick. The mesh's next delete could then
	// be older than this queue's log, and spare it.
	return in.r.counter + 1
}

// DeletedSince reports whether a topic or channel was deleted after the logical time created.
func (in *Intents) DeletedSince(topic, channel string, created uint64) bool {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	return created < in.r.index.state(topic).deletes.latest(channel).Counter
}

// Inherit makes a topic and its channels, if they are created here before end is called, keep the logical creation
// times that they have on other nodes. With new times, such copies would survive a delete that is on its way.
func (in *Intents) Inherit(topic string) (end func()) {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	in.copying[topic] = in.originalsOf(in.r.index.state(topic))
	return func() {
		in.r.mu.Lock()
		defer in.r.mu.Unlock()
		delete(in.copying, topic)
	}
}

// originals holds what the mesh knew of a topic when this node began to copy it.
type originals struct {
	// deletes holds the deletes that were known when the copying began. A copy whose original has no
	// known stamp is dated just after them.
	deletes deletes

	// lastDelete is Registry.lastDelete at that time, which stands for the forgotten deletes.
	lastDelete uint64

	// stamps holds the stamp of each channel's latest registration or create. "" is the topic.
	stamps map[string]Stamp

	// had holds the channels that this node has registered. A further registration of one follows a
	// delete, so it is no copy and gets a new stamp.
	had map[string]bool
}

// originalsOf collects the logical creation times of a topic and its channels in the mesh, for this node's copies to
// reuse. It also notes which of them this node already has.
func (in *Intents) originalsOf(s topicState) *originals {
	o := &originals{s.deletes, in.lastDelete, map[string]Stamp{}, map[string]bool{}}
	for _, n := range s.names {
		o.had[n.channel] = in.r.own.has(registrationKey(s.topic, n.channel))
		for stmt := range s.listing(n) { // the entries of all nodes that list this name since its last delete
			o.stamps[n.channel] = later(o.stamps[n.channel], stmt.stamp)
		}
	}
	for channel := range s.mentioned {
		if i, created := s.intent(Create, channel); created {
			o.stamps[i.Channel] = later(o.stamps[i.Channel], i.Stamp)
		}
	}
	return o
}

// newStamp returns the logical creation time for a queue that is new on this node. A queue that is only copied from
// other nodes (see Inherit) gets their time, so that a delete of the original removes it too. r.mu is held.
func (in *Intents) newStamp(name subject) Stamp {
	original := in.copying[name.topic]
	if original == nil || original.had[name.channel] { // it is no copy, or this node had it before and creates it again
		if name.channel == "" {
			delete(in.copying, name.topic) // the channels of a new topic need new stamps too
		}
		return in.r.nextStamp()
	}
	original.had[name.channel] = true
	stamp := in.stampOfCopy(original, name.topic, name.channel)
	in.r.observeStamp(stamp)
	return stamp
}

// stampOfCopy returns the stamp of a queue's original. If that has not arrived, it guesses the oldest
// stamp that is newer than all deletes which this node has seen. r.mu is held.
func (in *Intents) stampOfCopy(o *originals, topic, channel string) Stamp {
	if stamp, known := o.stamps[channel]; known {
		return stamp
	}
	deleted := o.deletes.latest(channel).Counter
	if !seeded.Sometimes(seeded.GuessOldStamp, 1) {
		deleted = max(deleted, o.lastDelete)
	}
	// If it were older than its topic, an unknown delete could hide it from lookups without removing it.
	ofTopic, registered := in.r.registered(registrationKey(topic, ""))
	if !registered { // it is being copied too
		ofTopic.stamp = o.stamps[""]
	}
	return later(Stamp{deleted + 1, in.r.own.owner}, ofTopic.stamp)
}
