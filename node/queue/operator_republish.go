package queue

import (
	"fmt"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Dead letters, letters that are sent back and messages that a user moves are all published again in
// one way: as new messages with the same bodies. The originals leave their queue only afterwards, so
// a crash may leave both, but never neither.

// Again is a batch to publish again.
type Again struct {
	Topic string

	// Channel names the one channel that gets the messages. If it is empty, all do.
	Channel string

	// Messages usually have only their bodies, and get new ids.
	Messages []message.Message

	// Replaced names the durable originals, which the same write finishes if they are in the same
	// journal.
	Replaced Replaced

	// Letters says where each message comes from, and is nil unless they are dead letters.
	Letters []Letter

	// ofClient is set if a client has sent the messages. They leave no queue, so this is no move.
	ofClient bool
}

// mayLeaveDisk reports whether the originals may be on disk. Dead letters are in flight, so only a
// journal can have them.
func (a Again) mayLeaveDisk() bool {
	return !a.ofClient && (a.Letters == nil || len(a.Replaced.IDs) > 0)
}

// Republish stores a batch on this node, also while the node drains. It creates the topic and the
// channel if they are missing.
func (b *Broker) Republish(a Again) error {
	defer b.KeepIdle()()
	t, err := b.Topic(a.Topic)
	switch {
	case err != nil:
	case a.Channel != "":
		var c *Channel
		if c, err = t.Channel(a.Channel); err == nil {
			b.Number(a.Messages)
			err = c.Accept(a.Messages)
		}
	default:
		b.RecordLetters(a)
		err = t.publish(a.Messages, request{from: thisNode, areLetters: a.Letters != nil, republished: a.Replaced, syncs: a.mayLeaveDisk()})
	}
	if err != nil {
		return fmt.Errorf("publish to %s: %w", QueueName(a.Topic, a.Channel), err)
	}
	return nil
}

// Moves returns a number that rises when a user has moved messages, so that a backup notices. Dead
// letters do not count.
func (b *Broker) Moves() uint64 { return b.moves.Load() }

// countingMoves wraps republish to count a user's moves, which a backup must notice. Dead letters
// and publishes do not count.
func (b *Broker) countingMoves(republish func(Again) error) func(Again) error {
	return func(a Again) error {
		if a.Letters == nil && !a.ofClient {
			defer b.moves.Add(1)
		}
		return republish(a)
	}
}

// Dedupes reports whether Put leaves out duplicates or replaces messages, unlike Republish.
func (t *Topic) Dedupes() bool { return t.route.Load().comparesIDs() }

// Republish stores a client's batch without de-duplication, as for moved messages. It refuses what
// Put would.
func (t *Topic) Republish(batch []message.Message) error {
	switch r := t.route.Load(); {
	case r.exiting:
		return ErrExiting
	case r.refusal != nil:
		return r.refusal
	case r.policy == nil:
	case r.homeIsRemote && r.policy.MaxDepth > 0 && !r.policy.DropOldest:
		// The batch would travel to the topic's home as moved messages, which are accepted even
		// beyond max-depth.
		return fmt.Errorf("%w, and only the home can check max-depth for dead letters: publish them there", ErrAway)
	default:
		if err := t.checkPolicy(r, batch, thisNode); err != nil {
			return t.countRefusal(err)
		}
	}
	return t.options.Republish(Again{Topic: t.name, Messages: batch, ofClient: true})
}

// AcceptLetters stores dead letters from another node. Unlike Accept it keeps to max-depth.
func (t *Topic) AcceptLetters(batch []message.Message) error {
	return t.publish(batch, request{from: thisNode, areLetters: true, syncs: true})
}

// Number gives new messages their ids and their time of publishing. It does nothing if the first
// message has an id already.
func (b *Broker) Number(batch []message.Message) {
	if len(batch) == 0 || batch[0].ID != 0 {
		return
	}
	now := b.Clock().Now()
	b.ids.Number(batch, now)
	for i := range batch {
		batch[i].Timestamp = now
	}
}

// prepareRepublish returns new messages with the bodies of the originals. It lists the durable originals,
// so that a journal which has both can finish them in the same write. q.mu is held.
func (q *contents) prepareRepublish(topic string, originals []message.Message) Again {
	a := Again{Topic: topic, Messages: make([]message.Message, len(originals))}
	for i := range originals {
		m := &originals[i]
		a.Messages[i].Body = m.Body
		if s := q.storeOf(m.Origin).Store; s != nil && m.Durable() {
			a.Replaced.IDs, a.Replaced.In = append(a.Replaced.IDs, m.ID), append(a.Replaced.In, s)
		}
	}
	return a
}

// republish publishes the bodies of some messages of q on a topic, as new messages. The caller
// removes the originals afterwards. If channel is not empty, only that channel of the topic gets
// them.
func (q *contents) republish(topic, channel string, originals []message.Message) error {
	q.mu.Lock()
	a := q.prepareRepublish(topic, originals)
	q.mu.Unlock()
	a.Channel = channel
	return q.options.Republish(a)
}
