package registry

import "github.com/nsqmesh/nsqmesh/node/seeded"

// Replicated journals keep the counters of creation stamps, because they outlive the nodes whose documents have the stamps.

// CreationCounter returns the logical time at which this node created a topic or channel, to compare with deletes. For
// a queue that is not registered yet, it returns the time of its original if it is being copied, and
// otherwise a time after all known deletes.
func (r *Registry) CreationCounter(topic, channel string) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if v, registered := r.registered(registrationKey(topic, channel)); registered {
		return v.stamp.Counter
	}
	if o := r.copying[topic]; o != nil && !o.had[channel] {
		return r.stampOfCopy(o, topic, channel).Counter
	}
	// The clock stays, because no other node would learn of that tick. The mesh's next delete could then
	// be older than this queue's log, and spare it.
	return r.counter + 1
}

// DeletedSince reports whether a topic or channel was deleted after the logical time created.
func (r *Registry) DeletedSince(topic, channel string, created uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return created < r.index.state(topic).deletes.latest(channel).Counter
}

// PolicyCounters returns the logical time at which the policy of each pattern was last set or removed.
func (r *Registry) PolicyCounters() map[string]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make(map[string]uint64, len(r.policies))
	for pattern, v := range r.policies {
		all[pattern] = v.stamp.Counter
	}
	return all
}

// Inherit makes a topic and its channels, if they are created here before end is called, keep the logical creation
// times that they have on other nodes. With new times, such copies would survive a delete that is on its way.
func (r *Registry) Inherit(topic string) (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.copying[topic] = r.originalsOf(r.index.state(topic))
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.copying, topic)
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
func (r *Registry) originalsOf(s topicState) *originals {
	o := &originals{s.deletes, r.lastDelete, map[string]Stamp{}, map[string]bool{}}
	for _, n := range s.names {
		o.had[n.channel] = r.own.has(registrationKey(s.topic, n.channel))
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
func (r *Registry) newStamp(name subject) Stamp {
	original := r.copying[name.topic]
	if original == nil || original.had[name.channel] { // it is no copy, or this node had it before and creates it again
		if name.channel == "" {
			delete(r.copying, name.topic) // the channels of a new topic need new stamps too
		}
		return r.nextStamp()
	}
	original.had[name.channel] = true
	stamp := r.stampOfCopy(original, name.topic, name.channel)
	r.observeStamp(stamp)
	return stamp
}

// stampOfCopy returns the stamp of a queue's original. If that has not arrived, it guesses the oldest
// stamp that is newer than all deletes which this node has seen. r.mu is held.
func (r *Registry) stampOfCopy(o *originals, topic, channel string) Stamp {
	if stamp, known := o.stamps[channel]; known {
		return stamp
	}
	deleted := o.deletes.latest(channel).Counter
	if !seeded.Sometimes(seeded.GuessOldStamp, 1) {
		deleted = max(deleted, o.lastDelete)
	}
	// If it were older than its topic, an unknown delete could hide it from lookups without removing it.
	ofTopic, registered := r.registered(registrationKey(topic, ""))
	if !registered { // it is being copied too
		ofTopic.stamp = o.stamps[""]
	}
	return later(Stamp{deleted + 1, r.own.owner}, ofTopic.stamp)
}
