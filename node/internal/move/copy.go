package move

import (
	"cmp"
	"context"
	"math"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// PageBytes is the size of the messages that a copy holds in memory.
const PageBytes = 2 << 20

// Route says what a Copy reads, and where that goes.
type Route struct {
	Topic string

	// Target is the node that leads the journal which gets the copy.
	Target peers.Member

	// Logs returns the logs. It may return more at a later call.
	Logs func() []*journal.Topic

	// Append adds messages to the copy of a log.
	Append func(ctx context.Context, log journal.Name, page []message.Message) error
}

// Copy is one try to copy logs. Its methods are called in their order here.
type Copy struct {
	Route

	// Copied counts the messages that have been sent so far.
	Copied int64

	mover *Mover

	// id names the move in reservations of disk space and, outside a handover, in the name of the new log.
	id string

	// exports remembers how far each log has been copied.
	exports map[*journal.Topic]*journal.Export

	// reservedOn lists the nodes that were asked to reserve space, so that Close can cancel that.
	reservedOn peers.Members
}

// NewCopy returns a copy that has yet to begin. The caller closes it.
func (m *Mover) NewCopy(r Route) *Copy {
	return &Copy{Route: r, mover: m, id: m.newID(), exports: map[*journal.Topic]*journal.Export{}}
}

// Reserve reserves disk space for the copy. It fails if the target node refuses, or half of the journal's replicas do.
func (c *Copy) Reserve(ctx context.Context, journalName string) error {
	bytes := c.remaining((*journal.Export).Bytes)
	if bytes <= PageBytes { // the journal judges it like a publish
		return nil
	}
	c.reservedOn = c.mover.nodesOf(Location{c.Target.ID, journalName})
	answers, _ := reserveCall.AskAll(ctx, c.mover.o.Peers, c.reservedOn, request{c.id, bytes})
	return checkGrants(answers, c.Target, bytes)
}

// Ahead copies while the logs are in use, until it has caught up or the publishers prove faster.
func (c *Copy) Ahead(ctx context.Context) error {
	const rounds = 3 // stop after copying this multiple of the initial backlog
	return c.copyUntil(ctx, rounds*c.remaining((*journal.Export).Remaining))
}

// Rest copies the remaining messages of the logs, which are out of use by now, and returns the cursors and settings of
// each by its name. It adds the creation stamps that a local journal lacks, so that a delete also reaches the unused
// copy. The target has applied the known deletes when it returns.
func (c *Copy) Rest(ctx context.Context) (map[string]journal.Outline, error) {
	if err := c.copyUntil(ctx, math.MaxInt64); err != nil {
		return nil, err
	}
	journals := c.mover.o.Journals
	all := map[string]journal.Outline{}
	for log, export := range c.exports {
		o, err := export.Outline()
		if err != nil {
			return nil, err
		}
		o.Created = cmp.Or(o.Created, journals.LogStamp(log.Name()))
		for i, cursor := range o.Cursors {
			if cursor.Created == 0 {
				o.Cursors[i].Created = journals.CursorStamp(c.Topic, cursor.Channel)
			}
		}
		all[log.Name().String()] = o
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return all, c.mover.o.ShareDeletes(ctx, c.Target.ID, c.Topic, channelsOf(all))
}

// Close cancels the reservations of disk space, and clears the progress that the copy has reported.
func (c *Copy) Close(ctx context.Context) {
	reserveCall.AskAll(context.WithoutCancel(ctx), c.mover.o.Peers, c.reservedOn, request{Move: c.id, Bytes: 0})
	c.mover.stateOf(c.Topic).progress.Store(nil)
}

func (c *Copy) exportOf(log *journal.Topic) *journal.Export {
	if c.exports[log] == nil {
		c.exports[log] = log.Export()
	}
	return c.exports[log]
}

// remaining adds up a measure, such as messages left or bytes, over all logs of the copy.
func (c *Copy) remaining(measure func(*journal.Export) int64) (n int64) {
	for _, log := range c.Logs() {
		n += measure(c.exportOf(log))
	}
	return n
}

// copyUntil copies a page of each log in turn, until all are at their ends or Copied has reached a limit.
func (c *Copy) copyUntil(ctx context.Context, limit int64) error {
	for more := true; more && c.Copied < limit; {
		c.mover.stateOf(c.Topic).progress.Store(&api.Move{Remaining: c.remaining((*journal.Export).Remaining)})
		more = false
		for _, log := range c.Logs() {
			logHasMore, err := c.copyPage(ctx, log)
			if err != nil {
				return err
			}
			more = more || logHasMore
		}
	}
	return nil
}

// copyPage copies the next page of a log, and reports whether there may be more. It sends the origins of dead letters
// first, because this node may be the only one that knows them.
func (c *Copy) copyPage(ctx context.Context, log *journal.Topic) (more bool, _ error) {
	page, more, err := c.exportOf(log).Read(invariants.BatchBytes(PageBytes))
	if err != nil || len(page) == 0 {
		return false, err
	}
	if err := c.mover.o.PassOrigins(ctx, c.Target, c.Topic, page); err != nil {
		return false, err
	}
	c.Copied += int64(len(page))
	return more, c.Append(ctx, log.Name(), page)
}

// Shift moves due times from the sender's clock to this node's, so that the remaining times stay.
func Shift(batch []message.Message, outlines map[string]journal.Outline, sent, now int64) {
	ahead := now - sent
	for i := range batch {
		m := &batch[i]
		// The sender would have subtracted the skew of the clock that stamped the message.
		earlierSkew := m.DueAhead(sent)
		m.Due = message.ShiftDue(m.Due, ahead-earlierSkew)
	}
	message.AlignDelays(batch, now)
	for _, o := range outlines {
		for _, c := range o.Cursors {
			for _, list := range [][]journal.UnfinishedAt{c.Unfinished, c.Running} {
				for i, u := range list {
					list[i].Due = message.ShiftDue(u.Due, ahead)
				}
			}
		}
	}
}
