package durable

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// startPoint returns where a new channel begins if the policy says so. t.opening is held.
func (t *Topic) startPoint() *journal.Point {
	now := t.now.Load()
	if now.policy == nil || now.policy.NewChannelFrom == "" || !now.policy.Retains() || len(now.streams) == 0 {
		return nil
	}
	p, err := journal.ParsePoint(now.policy.NewChannelFrom, t.js.broker.Clock().Time())
	if err != nil || p.End {
		return nil
	}
	return &p
}

// Replay moves a channel to a point in the topic's history: all messages published from there on are delivered, again if necessary.
// Older messages that the channel already holds stay. With preview it only reports the effect. It skips the journals in without and
// returns the names of the others, except those that another node now leads.
func (t *Topic) Replay(c *queue.Channel, p journal.Point, preview bool, without ...string) (all journal.Moved, journals []string, err error) {
	if !preview {
		c.ForgetAnswers()
	}
	hold := c.Exclusively
	if !preview && !p.End && slices.ContainsFunc(cursorsOf(c), (*cursor).Retains) {
		hold = func(do func() error) error { return t.whileStill(c, do) }
	}
	err = hold(func() error {
		if all, journals, err = t.moveCursors(c, p, preview, without); err != nil || !p.End || len(without) > 0 {
			return err
		}
		skipped, err := c.SkipVolatile(preview)
		all.Skipped += skipped
		return err
	})
	return all, journals, cmp.Or(t.CheckShown(), err)
}

// whileStill calls do while a channel delivers nothing, and neither its messages nor the history move.
func (t *Topic) whileStill(c *queue.Channel, do func() error) error {
	err := c.WhileFrozen(func() error {
		t.archiving.Lock()
		defer t.archiving.Unlock()
		return do()
	})
	if errors.Is(err, queue.ErrBusy) {
		return errLeaving
	}
	return err
}

var errLeaving = errors.New("the node is draining or stopping: replay again afterwards")

// moveCursors is the part of Replay for the journals.
func (t *Topic) moveCursors(c *queue.Channel, p journal.Point, preview bool, without []string) (all journal.Moved, journals []string, _ error) {
	retained := len(without) > 0 && !c.Ephemeral()
	var shares []share
	for _, cur := range cursorsOf(c) {
		j := cur.stream.journal
		if slices.Contains(without, j.name) {
			continue
		}
		if cur.Retains() || p.End {
			retained = true
			moved, replayed, err := cur.moveTo(p, preview)
			if t.hasLost(j, err) {
				continue
			}
			if err != nil {
				return all, journals, err
			}
			all.Again += moved.Again
			all.Skipped += moved.Skipped
			shares = append(shares, share{replayed, cur})
		} else {
			shares = append(shares, share{cur.Share(), cur})
		}
		if cur.stream.kind == shared {
			journals = append(journals, j.name)
		}
	}
	if !retained {
		return all, nil, ErrNotRetained
	}
	unseen, err := t.dropTwins(shares, preview)
	all.Again = max(all.Again-unseen, 0)
	return all, journals, err
}

// moveTo moves the cursor, and also returns its share after that.
func (c *cursor) moveTo(p journal.Point, preview bool) (journal.Moved, journal.Share, error) {
	to, err := c.Find(p)
	if err != nil {
		return journal.Moved{}, journal.Share{}, fmt.Errorf("find the place in the journal: %w", err)
	}
	if !preview {
		c.Halt()
		defer c.Resume()
	}
	older := c.olderHistory(p, to)
	moved := c.Preview(to)
	skipped, staying := c.channel.SkipUnseen(c, func(m *message.Message) bool { // the journal takes them for delivered
		return p.End || p.ID != 0 && m.ID < p.ID || p.ID == 0 && m.Timestamp < p.Time
	}, preview)
	passed, ahead := c.SkipUnseen(to, preview)
	moved.Again = max(moved.Again-staying-ahead, 0)
	moved.Skipped += skipped + passed
	if preview {
		err := older.leaveOut(&moved, preview)
		return moved, c.stream.stored.ShareFrom(to).Since(p), err
	}
	c.channel.Forget(c, c.Move(to))
	err = older.leaveOut(&moved, preview)
	return moved, c.Share(), cmp.Or(err, c.Flush())
}

// PreviewNew is the preview of Replay for a channel that does not exist yet.
func (t *Topic) PreviewNew(p journal.Point, without ...string) (all journal.Moved, journals []string, err error) {
	retained := len(without) > 0
	for _, s := range t.streams() {
		if slices.Contains(without, s.journal.name) {
			continue
		}
		if s.stored.Retains() {
			retained = true
			n, err := s.countFrom(p)
			if err != nil {
				return all, journals, fmt.Errorf("find the place in the journal: %w", err)
			}
			all.Again += n
		}
		journals = append(journals, s.label())
	}
	if !retained {
		return all, nil, ErrNotRetained
	}
	return all, journals, nil
}
