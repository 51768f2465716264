package journal

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// To revoke a message is to finish it in every channel, in the entry that stores its replacement, while deliveries go on.
// The entry has only the usual records: cursors finish the message or, if no channel has got it yet, the topic drops it.
//
// The leader follows only once the entry is stored, so a failed write revokes nothing. Whatever has happened to the
// message during the write is undone then (revoke_cursor.go).

// Revoker chooses the messages that a publish replaces. The journal's writer calls it in the order of the log, so
// concurrent publishers need no lock. Its methods must not block.
type Revoker interface {
	// Choose gets the sequence number of the batch's first message. It may name messages of the batch itself, of any log
	// in the journal, and finished ones, but none that is already chosen for the same write.
	Choose(first uint64) []Revocation

	// Written follows Choose, before the next write. After an error the batch's numbers will be used again.
	Written(err error)
}

// Revocation names a message to revoke. The journal adds where it has found it.
type Revocation struct {
	Log *Topic

	// Number is the message's sequence number in Log.
	Number uint64

	// Why says whether the message is replaced or cancelled.
	Why message.Revoked

	// WasInTopic is set by the journal if the message had not been released to the channels.
	WasInTopic bool

	// Copies gets an element from the journal for each channel that had not finished the message.
	Copies []*RevokedCopy
}

// RevokedCopy is a revoked message that a channel had not finished.
type RevokedCopy struct {
	Channel string

	// Lent is the message's id if the channel has it in memory or in flight, and otherwise 0.
	Lent message.ID

	// Again is set if an earlier replace or cancel has already revoked the message, and the channel
	// still holds it.
	Again bool

	why message.Revoked

	// ran is set when the channel finishes the lent message, or at once if a delivery from before a
	// failover may still run.
	ran atomic.Bool
}

// Ran reports whether a consumer may have processed the message although it was replaced or
// cancelled: the channel has finished it since, or a delivery from before a failover may still run.
func (c *RevokedCopy) Ran() bool { return c.ran.Load() }

// Replace is like Publish, and revokes messages in the same write. An empty batch is accepted even on a full disk.
func (t *Topic) Replace(batch []message.Message, r Revoker) error {
	return t.publish(published{t, batch, r}, nil)
}

// revoking holds the revocations of one entry in one log.
type revoking struct {
	log *Topic

	// all lists the messages of the log that the entry replaces or cancels, by sequence number.
	all []*Revocation

	// added is how many messages the same entry publishes in the log.
	added uint64

	// dropped has the revoked messages that still waited in the topic. append fills in this field and
	// the following, so that apply does just what the entry has recorded.
	dropped []span

	// finished is the highest revoked number that the cursors finish, or 0.
	finished uint64

	planned map[*Cursor]revokingPlan
}

// revokingPlan is what a cursor must remember of its record while the entry is written.
type revokingPlan struct {
	// proposed is the cursor's changesProposed from before the write. If that has changed afterwards,
	// a proposed record may bring a revoked message back.
	proposed uint64

	// listsRunning is set if the record lists messages as running.
	listsRunning bool
}

// hasRevokers reports whether any batch of the entry may replace or cancel messages.
func (e *entry) hasRevokers() bool {
	return slices.ContainsFunc(e.batches, func(p published) bool { return p.revoker != nil })
}

// chooseRevoked asks the Revoker of each batch which messages that batch replaces or cancels, and
// collects the answers in e.revoking, by log and in order. It returns the Revokers that it has asked,
// whose Written the caller must call after the write.
func (e *entry) chooseRevoked() (asked []Revoker) {
	if !e.hasRevokers() {
		return nil
	}
	added := map[*Topic]uint64{}
	e.revoking = map[*Topic]*revoking{}
	for _, p := range e.batches {
		if p.revoker != nil {
			asked = append(asked, p.revoker)
			// The batch will follow the log's stored messages and the entry's earlier batches.
			firstNumber := p.topic.last + added[p.topic] + 1
			e.addRevocations(p.revoker.Choose(firstNumber))
		}
		added[p.topic] += uint64(len(p.batch))
	}
	for log, r := range e.revoking {
		r.added = added[log]
		slices.SortFunc(r.all, func(a, b *Revocation) int { return cmp.Compare(a.Number, b.Number) })
	}
	return asked
}

// addRevocations files messages that are to be replaced or cancelled under their logs in
// e.revoking. It keeps pointers into chosen, through which the publisher learns the results.
func (e *entry) addRevocations(chosen []Revocation) {
	for i := range chosen {
		log := chosen[i].Log
		if e.revoking[log] == nil {
			e.revoking[log] = &revoking{log: log, planned: map[*Cursor]revokingPlan{}}
		}
		e.revoking[log].all = append(e.revoking[log].all, &chosen[i])
	}
}

// search returns the index of the first revocation from a sequence number on, and whether it has that number.
func (r *revoking) search(number uint64) (int, bool) {
	return slices.BinarySearchFunc(r.all, number, func(one *Revocation, n uint64) int { return cmp.Compare(one.Number, n) })
}

// removalsBefore returns a removal for each revoked message before a sequence number.
func (r *revoking) removalsBefore(end uint64) []change {
	n, _ := r.search(end)
	gone := make([]change, n)
	for i := range gone {
		gone[i] = removal(pending{number: r.all[i].Number})
	}
	return gone
}

// append encodes the records that remove replaced or cancelled messages, and that follow the
// entry's publishes. Messages that still wait in the topic are dropped, and the others are finished
// in every cursor. It notes both in r for apply. Journal.mu is held.
func (r *revoking) append(b []byte) []byte {
	t := r.log
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.removed {
		return b
	}
	after := t.header
	after.extend(r.added)
	released, _ := r.search(after.released + 1)
	for _, one := range r.all[released:] {
		if one.WasInTopic = after.count(one.Number, one.Number+1) > 0; one.WasInTopic {
			r.dropped = appendSpan(r.dropped, span{one.Number, one.Number})
		}
	}
	if len(r.dropped) > 0 {
		const noFront = 0 // the record drops only the spans
		b = appendRecord(b, kindDropWaiting, t.name, func(b []byte) []byte { return appendSpans(appendUints(b, noFront), r.dropped) })
	}
	if released == 0 {
		return b
	}
	r.finished = r.all[released-1].Number
	for _, channel := range slices.Sorted(maps.Keys(t.cursors)) {
		rec := t.cursors[channel].planRevoking(r)
		b = appendRecord(b, kindCursor, t.name, rec.append)
	}
	return b
}

// apply does in the leader's memory what append has recorded: the topic drops the replaced or
// cancelled messages that still waited in it, and each cursor finishes the others. It runs once the
// entry is stored, and before a cursor can read its publishes. The locks of lockToPropose are held.
func (r *revoking) apply() {
	t := r.log
	if t.removed {
		return
	}
	t.dropped = t.dropped.with(r.dropped, t.oldest())
	// A pause during the write has held back messages that the stored records finish. Cursors can
	// finish only released messages, so those are released nevertheless.
	if t.released < r.finished {
		t.releaseThrough(r.finished)
	}
	for _, c := range t.cursors {
		c.revoke(r)
	}
}
