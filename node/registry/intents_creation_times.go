package registry

import "time"

// A channel that reaches a node late begins there at its creation time. So the create of a channel and each of its
// registrations carry that time, as a delete does, and a copy repeats the earliest that its node knows. An entry of
// release 1.2 has none, and its channel counts as older than all messages.

// SetWallClock sets the clock by which this node dates new channels. It is read with the registry's lock held.
// Without one, they get no time.
func (in *Intents) SetWallClock(now func() time.Time) {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	in.wallClock = now
}

// CreationTime returns when a channel was first created on any node since its last delete, in Unix nanoseconds, or 0 if
// that was before nodes recorded it. isKnown is false if no node is known to have created it.
func (in *Intents) CreationTime(topic, channel string) (unixNano int64, isKnown bool) {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	return in.r.index.state(topic).creationTime(channel)
}

// IsYoungerThan reports whether a channel was created within some time, or is not registered yet.
func (in *Intents) IsYoungerThan(topic, channel string, age time.Duration) bool {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	return in.wallClock != nil && in.dateChannel(topic, channel) > in.wallClock().Add(-age).UnixNano()
}

// dateChannel returns the creation time for a new entry about a channel. r.mu is held.
func (in *Intents) dateChannel(topic, channel string) int64 {
	if in.wallClock == nil || channel == "" || !nonEphemeral(topic, channel) {
		return 0
	}
	if created, isKnown := in.r.index.state(topic).creationTime(channel); isKnown {
		return created
	}
	return in.wallClock().UnixNano()
}

func (s topicState) creationTime(channel string) (earliest int64, isKnown bool) {
	add := func(created int64) {
		if isKnown = true; created != 0 && (earliest == 0 || created < earliest) {
			earliest = created
		}
	}
	addEntry := func(d *document, kind byte) {
		add(decodeWallTime(decodeStamped(d.entries[key(kind, s.topic, channel)].value, d.owner).text))
	}
	for stmt := range s.listing(s.name(channel)) {
		if stmt.from.nsqd == nodeItself {
			addEntry(stmt.from.doc, stmt.kind)
		}
	}
	if create, isCreated := s.intent(Create, channel); isCreated {
		add(create.At) // only that of the catalog has it here
		for _, d := range s.copiesOfIntent(kindCreate, channel) {
			addEntry(d, kindCreate)
		}
	}
	return earliest, isKnown
}
