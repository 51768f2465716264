package registry

// Replicated journals keep the counters of creation stamps, because they outlive the nodes whose documents have the stamps.

// CreationCounter returns the counter of the stamp under which this node created a topic, or a channel of it. For one that is not
// registered yet it returns a counter after all deletes that are known.
func (r *Registry) CreationCounter(topic, channel string) uint64 {
	stamp, registered := r.Created(topic, channel)
	r.mu.Lock()
	defer r.mu.Unlock()
	if !registered {
		stamp = r.nextStamp()
	}
	return stamp.Counter
}

// DeletedSince reports whether a delete covers a topic, or a channel of it, that was created under a counter.
func (r *Registry) DeletedSince(topic, channel string, created uint64) bool {
	for _, i := range r.IntentsOf(topic) {
		if i.Kind == Delete && (i.Channel == "" || i.Channel == channel) && created < i.Stamp.Counter {
			return true
		}
	}
	return false
}

// PolicyCounters returns the counter of the latest change of each pattern, also of those whose policy was removed.
func (r *Registry) PolicyCounters() map[string]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make(map[string]uint64, len(r.policies))
	for pattern, v := range r.policies {
		all[pattern] = v.stamp.Counter
	}
	return all
}
