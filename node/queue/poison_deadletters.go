package queue

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A message that was delivered max-attempts times becomes a dead letter. It stays in flight, to no
// consumer, until its dead-letter topic has a copy, and only then is removed: a stop or a crash in
// between may leave both, but never neither. If both topics are in the same journal, one entry
// records both steps. If the topic refuses it, the publish is retried until it succeeds.

const (
	// deadBatch is how many dead letters are published together. Fewer would need more writes; with
	// more, a crash duplicates more.
	deadBatch = 256

	// deadRetry is the pause after the dead-letter topic has refused some. A shorter one fills the
	// log; a longer one keeps their keys blocked.
	deadRetry = time.Second
)

// unknownEnd is the error of a message that is found to have no attempt left. No store records how
// a delivery has ended.
const unknownEnd = "a node stopped or crashed during its last attempt, or max-attempts was lowered"

// deadLetters publishes the dead letters of a channel. Channel.mu guards it.
type deadLetters struct {
	// Subscription is a stand-in consumer that has the letters in flight, without a timeout.
	Subscription

	// publishing is set while publish runs or waits for its retry, so that there is only one.
	publishing bool
}

// add keeps a dead letter in flight, to no consumer, until its dead-letter topic has it, and starts
// publishing. If another copy is in flight, the letter is deferred and tried again later. last is
// the failure of its final attempt, or nil if the message had used up its attempts before.
func (d *deadLetters) add(m *message.Message, last *Failure) {
	c, q := d.channel, &d.channel.contents
	_, now := q.clock()
	m.Due = 0
	id := q.inFlight.idFor(m)
	if !q.inFlight.add(id, m, &d.Subscription, now, now+int64(deadRetry)) {
		m.Attempts++ // as a delivery does, which deferDuplicate undoes
		c.deferDuplicate(id, *m, now)
		return
	}
	f, _ := q.inFlight.get(id)
	q.inFlight.explain(f, *cmp.Or(last, &Failure{Outcome: Returned, ID: m.ID, Error: unknownEnd}))
	if !d.publishing {
		d.publishing = true
		go d.publish(deadBatch, nil)
	}
}

// publish moves all dead letters to the topic that the policy names now, and retries until that
// succeeds. The first batch has at most limit letters. refused has the oldest letters if they were
// tried before; their ids are reused, so that each is recorded only once.
func (d *deadLetters) publish(limit int, refused []Letter) {
	c := d.channel
	for ids, batch := d.next(limit); len(ids) > 0; ids, batch = d.next(limit) {
		known := min(len(refused), len(ids))
		for i, letter := range batch.Letters[:known] {
			if refused[i].Original == letter.Original && refused[i].Published == letter.Published {
				batch.Letters[i] = refused[i]
			}
		}
		refused = refused[known:]
		if batch.Topic == "" { // the policy has none any more, so they return to the channel
			d.end(ids, Requeued)
			continue
		}
		err := c.options.Republish(batch)
		if err == nil {
			d.end(ids, Finished)
			limit = min(2*limit, deadBatch)
			continue
		}
		refused = slices.Concat(batch.Letters, refused)
		canSplit := len(ids) > 1 && !seeded.Sometimes(seeded.KeepBatchWhole, 1)
		if errors.Is(err, ErrFull) && canSplit { // max-depth refuses a batch whole, and this one may never fit
			limit = len(ids) / 2
			continue
		}
		c.options.Log.Error("failed to publish dead letters, retrying", "topic", c.topic, "channel", c.name, "to", batch.Topic, "err", err)
		time.AfterFunc(deadRetry, func() { d.publish(limit, refused) })
		return
	}
}

// next returns up to limit letters to publish on the dead-letter topic, and the ids under which their
// originals are held in flight. If none is left, it notes that publishing has ended.
func (d *deadLetters) next(limit int) (ids []message.ID, batch Again) {
	c := d.channel
	c.mu.Lock()
	defer c.mu.Unlock()
	var dead []message.Message
	var letters []Letter
	for _, f := range c.contents.inFlight.of(&d.Subscription) {
		if c.exiting || len(dead) == limit {
			break
		}
		m, last := f.message, c.contents.inFlight.detailsOf(f).failure
		dead, ids = append(dead, m), append(ids, f.id)
		letters = append(letters, Letter{
			Topic: c.topic, Channel: c.name, Attempts: m.Attempts, Published: m.Timestamp,
			After: last.Outcome, Original: last.ID, Worker: last.Worker, Error: last.Error,
		})
	}
	dead = message.Front(dead, limit, MoveBytes)
	d.publishing = len(dead) > 0
	batch = c.contents.prepareRepublish(c.deadLetterTopic(), dead)
	batch.Letters = letters[:len(dead)]
	return ids[:len(dead)], batch
}

// end removes dead letters that were published (Finished), or returns them to the channel (Requeued).
func (d *deadLetters) end(ids []message.ID, outcome Outcome) {
	c := d.channel
	var requeue []message.Message
	c.mu.Lock()
	for _, id := range ids {
		switch _, slot, err := d.flightOf(id); {
		case err != nil: // it was removed meanwhile, as by Empty
		case outcome == Finished:
			c.endDelivery(slot, byDeadLetterStored, 0, nil)
		case !c.exiting:
			requeue = c.endDelivery(slot, byDeadLetterUnset, 0, requeue)
		}
	}
	c.contents.requeueAndUnlock(requeue)
}
