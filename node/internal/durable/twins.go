package durable

import (
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/node/journal"
)

// A drain, a safer policy or a restore stores an unfinished message twice: for its channel, and in the history. A replay gives the channel
// the second one, and so takes the first away. It does that only once the journal has the cursor's new place, so a crash loses nothing.

// share holds the messages that a cursor has after a replay.
type share struct {
	journal.Share
	cursor *cursor
}

// replaces reports whether a message of this cursor makes its twin in another one needless. That is never true both ways, and no message
// becomes less safe by it.
func (c *cursor) replaces(other *cursor) bool {
	s, o := c.stream, other.stream
	if o.kind == own {
		return s.kind != own && s.journal.safety >= o.journal.safety
	}
	if s.kind == own && c.channel.Keyed() { // it may only stand in for a message that was in flight
		return false
	}
	return s.kind != shared && s.journal.safety > o.journal.safety && o.topic.now.Load().lessSafe(o)
}

// dropTwins leaves a channel with one copy of each replayed message. It returns how many of the dropped ones no consumer had seen. With
// preview it only counts them.
func (t *Topic) dropTwins(shares []share, preview bool) (unseen int64, _ error) {
	for _, s := range shares {
		var better []journal.Share
		for _, other := range shares {
			if other.cursor.replaces(s.cursor) {
				better = append(better, other.Share)
			}
		}
		err := s.EachTwins(better, func(twins journal.Subset) error {
			for i := range twins.Messages {
				if twins.Messages[i].Attempts == 0 {
					unseen++
				}
			}
			if preview {
				return nil
			}
			return s.cursor.drop(twins)
		})
		if err != nil && !t.hasLost(s.cursor.stream.journal, err) {
			return unseen, fmt.Errorf("compare the waiting messages with the history: %w", err)
		}
	}
	return unseen, nil
}

// hasLost reports whether another node leads a journal, in which an operation has just ended with err.
func (t *Topic) hasLost(j *openJournal, err error) bool {
	return errors.Is(err, journal.ErrLost) || !t.js.isOpen(j)
}

func (c *cursor) drop(twins journal.Subset) error {
	c.stream.topic.js.moves.Add(1) // a backup may have read the other cursor before it moved
	c.Halt()
	defer c.Resume()
	held, err := c.Drop(twins)
	if err != nil {
		return err
	}
	c.channel.Forget(c, held)
	c.channel.ForgetRaised(twins.Messages)
	return c.Flush()
}
