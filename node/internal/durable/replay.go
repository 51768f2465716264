package durable

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// seekToStart moves a new cursor to where the policy lets new channels begin. The channel itself may be older: it gets
// its cursor late in a log that was being moved, or had no leader, when the channel was created.
func (c *cursor) seekToStart() error {
	t := c.stream.topic
	limits := t.state.Load().policy
	if limits == nil || limits.NewChannelFrom == "" || !limits.Retains() || !c.Retains() {
		return nil
	}
	p, err := journal.ParsePoint(limits.NewChannelFrom, t.js.broker.Clock().Time())
	if err != nil || p.End {
		return err
	}
	to, err := c.Find(p)
	if err == nil && c.Preview(to).Skipped == 0 { // after damage a cursor may begin earlier
		c.Move(to)
	}
	return err
}

// ReplayMode says what a replay may change.
type ReplayMode uint8

const (
	// Preview only reports the effect.
	Preview ReplayMode = iota

	// KeepWaiting fails with ErrWouldSkip at a journal in which the channel would skip a waiting message.
	KeepWaiting

	// SkipWaiting drops the waiting messages before the point.
	SkipWaiting
)

// ErrWouldSkip means that a replay would drop waiting messages, and its sender has not asked for that.
var ErrWouldSkip = errors.New("the replay would drop waiting messages that are older than its start")

// Replay moves a channel to a point in the topic's history: all messages published from there on are delivered, again if necessary.
// Older messages that the channel already holds stay. It skips the journals in without and returns the names of the others, except
// those that another node now leads.
func (t *Topic) Replay(c *queue.Channel, p journal.Point, mode ReplayMode, without ...string) (all journal.Moved, journals []string, err error) {
	preview := mode == Preview
	if !preview {
		c.ForgetAnswers()
	}
	withChannel := c.Exclusively
	if !preview && !p.End && slices.ContainsFunc(cursorsOf(c), (*cursor).Retains) {
		withChannel = c.WhileFrozen
	}
	err = withChannel(func() error {
		all, journals, err = t.moveCursors(c, p, mode, without)
		// Messages that are in no journal are skipped once, in the first round in which this node answers for a journal.
		answered := func(cur *cursor) bool { return slices.Contains(without, cur.stream.journal.name) }
		isFirst := len(without) == 0 || (len(journals) > 0 && !slices.ContainsFunc(cursorsOf(c), answered))
		if err != nil || !p.End || !isFirst {
			return err
		}
		skipped, err := c.SkipVolatile(preview)
		all.Skipped += skipped
		return err
	})
	if errors.Is(err, queue.ErrBusy) {
		err = errLeaving
	}
	return all, journals, err
}

var errLeaving = errors.New("the node is draining or stopping: replay again afterwards")

// moveCursors moves the channel's cursor to p in each journal that retains messages, or in all if p is the end. It
// skips the journals in without and those that another node now leads, and returns the names of the others.
func (t *Topic) moveCursors(c *queue.Channel, p journal.Point, mode ReplayMode, without []string) (all journal.Moved, journals []string, _ error) {
	retained := len(without) > 0 && !c.Ephemeral() // the journals in without were replayed, so no ErrNotRetained
	for _, cur := range cursorsOf(c) {
		j := cur.stream.journal
		if slices.Contains(without, j.name) {
			continue
		}
		if cur.Retains() || p.End {
			retained = true
			moved, err := cur.moveTo(p, mode)
			if t.hasLostLeadership(j, err) {
				continue
			}
			if err != nil {
				return all, journals, err
			}
			all.Again += moved.Again
			all.Skipped += moved.Skipped
		}
		if cur.stream.kind == shared {
			journals = append(journals, j.name)
		}
	}
	if !retained {
		return all, nil, ErrNotRetained
	}
	return all, journals, nil
}

// moveTo seeks to a point, and returns how many messages are repeated or skipped. A preview only counts them.
func (c *cursor) moveTo(p journal.Point, mode ReplayMode) (journal.Moved, error) {
	to, err := c.Find(p)
	if err != nil {
		return journal.Moved{}, fmt.Errorf("find the position in the journal: %w", err)
	}
	const countOnly = true
	if mode == Preview {
		return c.skipTo(p, to, countOnly), nil
	}
	c.Halt()
	defer c.resumeUnlessPaused()
	if mode == KeepWaiting && c.skipTo(p, to, countOnly).Skipped > 0 {
		return journal.Moved{}, ErrWouldSkip
	}
	moved := c.skipTo(p, to, !countOnly)
	toReadAgain := c.Move(to)
	c.channel.Forget(c, toReadAgain)
	return moved, c.Flush()
}

// skipTo returns the effect of a move to the point p, which has the sequence number to. Unless it is a
// preview, it also drops the messages before p that the cursor has read and no consumer has had.
func (c *cursor) skipTo(p journal.Point, to uint64, preview bool) journal.Moved {
	moved := c.Preview(to)
	// Preview takes all messages behind the cursor for delivered, but some have yet to reach a consumer. Those before
	// the point are skipped too, and the others are no repeats.
	isBeforePoint := func(m *message.Message) bool {
		return p.End || (p.ID != 0 && m.ID < p.ID) || (p.ID == 0 && m.Timestamp < p.Time)
	}
	skippedInMemory, keptInMemory := c.channel.SkipUnseen(c, isBeforePoint, preview)
	skippedInJournal, keptInJournal := c.SkipUnseen(to, preview)
	moved.Again = max(moved.Again-keptInMemory-keptInJournal, 0)
	moved.Skipped += skippedInMemory + skippedInJournal
	return moved
}

// PreviewNew is the preview of Replay for a channel that does not exist yet. The first channel takes the
// messages that wait in the topic, so it skips those before the point.
func (t *Topic) PreviewNew(p journal.Point, without ...string) (all journal.Moved, journals []string, err error) {
	retained := len(without) > 0 // the journals in without were counted, so no ErrNotRetained
	for _, s := range t.streams() {
		if slices.Contains(without, s.journal.name) {
			continue
		}
		if s.stored.Retains() {
			retained = true
			from, err := s.stored.Find(p)
			if err != nil {
				return all, journals, fmt.Errorf("find the position in the journal: %w", err)
			}
			all.Again += s.stored.Count(from)
			if len(s.stored.Channels()) == 0 && !t.queue.Paused() {
				all.Skipped += s.stored.WaitingBefore(from)
			}
		}
		journals = append(journals, s.label())
	}
	if !retained {
		return all, nil, ErrNotRetained
	}
	return all, journals, nil
}

// hasLostLeadership reports whether another node leads a journal, in which an operation has just ended with err.
func (t *Topic) hasLostLeadership(j *openJournal, err error) bool {
	return errors.Is(err, journal.ErrLost) || !t.js.isOpen(j)
}
