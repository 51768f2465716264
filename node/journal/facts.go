package journal

import (
	"encoding/binary"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A journal holds the facts that a later leader needs to serve it correctly: when each topic and channel was created, so that a delete
// covers them whenever they get a leader, and which retention was set, by which policy.
//
// The facts follow the fields of a record, and the topics of a snapshot's head. 0.2.0 reads neither place, so both releases can share a
// journal. What that release writes has no facts.

// Created returns the topic's creation stamp, or that of a channel of it. It is 0 if unknown.
func (t *Topic) Created(channel string) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if channel == "" {
		return t.created
	}
	if c := t.cursors[channel]; c != nil {
		return c.created
	}
	return 0
}

// SetCreated gives the topic a creation stamp, unless it has one. It does not wait for the disk, but precedes later publishes.
func (t *Topic) SetCreated(stamp uint64) {
	j := t.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.created == 0 && stamp != 0 && !t.removed {
		t.created = stamp
		t.retainFrom(t.retains, t.firstRetained)
	}
}

// Recorded returns the retention that was set last, by any leader. It is not enforced before Retain is called.
func (t *Topic) Recorded() Retention {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.retains {
		return Retention{}
	}
	return t.recorded
}

// appendFacts appends the facts of the topic itself. t.mu is held.
func (t *Topic) appendFacts(b []byte) []byte {
	for _, n := range []uint64{t.created, uint64(t.recorded.Age), uint64(t.recorded.Bytes), t.recorded.Version} {
		b = binary.AppendUvarint(b, n)
	}
	return appendBool(b, t.recorded.FromFile)
}

// readFacts reads the output of appendFacts, if there is any. t.mu is held.
func (t *Topic) readFacts(r *reader) {
	if len(r.Rest) > 0 {
		t.created = r.Uint()
		t.recorded = Retention{Age: time.Duration(r.Uint()), Bytes: int64(r.Uint()), Version: r.Uint(), FromFile: r.bool()}
	}
}

// appendTrailer appends the part of a snapshot's head that follows all topics: the facts, and the index of deferred messages.
func (t *Topic) appendTrailer(b []byte) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	b = binary.AppendUvarint(t.appendFacts(b), uint64(len(t.cursors)))
	for name, c := range t.cursors {
		b = binary.AppendUvarint(message.AppendText(b, name), c.created)
	}
	b = binary.AppendUvarint(b, uint64(len(t.deferred.list)))
	var last dueAt
	for _, e := range t.deferred.list {
		b = binary.AppendVarint(binary.AppendUvarint(b, e.number-last.number), e.due-last.due)
		last = e
	}
	return b
}

// readTrailer reads the output of appendTrailer, if there is any.
func (t *Topic) readTrailer(r *reader) {
	if len(r.Rest) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.readFacts(r)
	for range r.count(2) {
		if c, created := t.cursors[r.string()], r.Uint(); c != nil {
			c.created = created
		}
	}
	var last dueAt
	for range r.count(2) {
		last = dueAt{last.number + r.Uint(), last.due + r.int()}
		t.deferred.list = append(t.deferred.list, last)
	}
}
