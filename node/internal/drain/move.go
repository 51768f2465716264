package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// transferAll moves the messages of all topics. Topics and channels go one after another, so that each keeps its order.
// If inFlight is set, it also moves the messages that consumers have not answered.
func (d *Drainer) transferAll(ctx context.Context, inFlight bool) error {
	var failed error
	fail := func(err error) {
		if failed == nil || errors.Is(failed, transfer.ErrNoTarget) { // the caller may ignore that, so it must hide no other
			failed = err
		}
	}
	for _, t := range d.topics() {
		if err := d.moveLogs(ctx, t); err != nil {
			fail(fmt.Errorf("move topic %s: %w", t.Name(), err))
			if movesLogs(t) { // they must not go channel by channel instead
				continue
			}
		}
		_, err := t.Transfer(d.send(ctx, transfer.Batch{Topic: t.Name()}))
		for _, ch := range t.Channels() {
			if err == nil && !names.Ephemeral(ch.Name()) {
				_, err = ch.Transfer(d.send(ctx, transfer.Batch{Topic: t.Name(), Channel: ch.Name()}), inFlight)
			}
		}
		if err != nil && !errors.Is(err, queue.ErrExiting) { // a queue that was deleted meanwhile is no failure
			fail(fmt.Errorf("transfer topic %s: %w", t.Name(), err))
		}
	}
	return failed
}

// topics returns the topics that the drain moves. A home is handed over instead.
func (d *Drainer) topics() []*queue.Topic {
	return slices.DeleteFunc(d.node.Broker.Topics(), func(t *queue.Topic) bool {
		return names.Ephemeral(t.Name()) || d.node.Homes.Leads(t.Name())
	})
}

// movesLogs reports whether a topic is drained by copying its journal contents with the channels' positions. Otherwise,
// as for any memory topic (safety 0), its messages go channel by channel.
func movesLogs(t *queue.Topic) bool { return t.Safety() > 0 }

// moveLogs moves a topic's journal contents, with the channels' positions, to other nodes. Of a topic that is no longer
// durable it sends only the retained messages, and leaves the rest to transferAll.
func (d *Drainer) moveLogs(ctx context.Context, t *queue.Topic) error {
	if !movesLogs(t) {
		return durable.Of(t).SendHistory(d.send(ctx, transfer.Batch{Topic: t.Name(), History: true}))
	}
	return d.node.Mover.Drain(ctx, t, func(moved move.Moved) {
		d.movedLogs = true
		d.count(moved)
	})
}

// send returns a function that stores messages of the queue that b names on another node.
func (d *Drainer) send(ctx context.Context, b transfer.Batch) func([]message.Message) error {
	store := d.node.Sender.Mover(ctx, b)
	return func(batch []message.Message) error {
		r := store(batch)
		switch {
		case r.Outcome == transfer.Stored && b.History:
			d.count(move.Moved{History: int64(len(batch))})
		case r.Outcome == transfer.Stored:
			d.count(move.Moved{To: r.Node.Name, Unfinished: int64(len(batch))})
		case r.Tried > 0: // some node was asked, so the error can name it
			return fmt.Errorf("%s: %w", r.Node.Name, r.Err)
		}
		return r.Err
	}
}

func (d *Drainer) count(moved move.Moved) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.status.HistoryMoved += moved.History
	if moved.Unfinished > 0 {
		d.status.Moved += moved.Unfinished
		d.status.MovedTo[moved.To] += moved.Unfinished
	}
}
