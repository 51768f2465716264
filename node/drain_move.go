package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// transferAll moves the messages of all topics. Topics and channels go one after another, so that each keeps its order.
// If inFlight is set, it also moves the messages that consumers have not answered.
func (d *Drainer) transferAll(ctx context.Context, inFlight bool) error {
	var failed error
	for _, t := range d.node.broker.Topics() {
		if names.Ephemeral(t.Name()) || d.node.homes.Leads(t.Name()) { // a home moves as a whole
			continue
		}
		if err := d.transferHistory(ctx, t); err != nil {
			failed = fmt.Errorf("transfer topic %s: %w", t.Name(), err)
		}
		_, err := t.Transfer(d.send(ctx, transfer.Batch{Topic: t.Name()}))
		for _, ch := range t.Channels() {
			if err == nil && !names.Ephemeral(ch.Name()) {
				_, err = ch.Transfer(d.send(ctx, transfer.Batch{Topic: t.Name(), Channel: ch.Name()}), inFlight)
			}
		}
		if err != nil && !errors.Is(err, queue.ErrExiting) { // it was deleted meanwhile
			failed = fmt.Errorf("transfer topic %s: %w", t.Name(), err)
		}
	}
	return failed
}

// transferHistory moves the retained messages of a topic, if any node can take them. Otherwise they stay, and the status says so.
func (d *Drainer) transferHistory(ctx context.Context, t *queue.Topic) error {
	err := durable.Of(t).TransferHistory(d.send(ctx, transfer.Batch{Topic: t.Name(), History: true}))
	if errors.Is(err, transfer.ErrNoTarget) {
		return nil
	}
	return err
}

// send returns a function that stores messages of the queue that b names on another node.
func (d *Drainer) send(ctx context.Context, b transfer.Batch) func([]message.Message) error {
	move := d.node.sender.Mover(ctx, b)
	return func(batch []message.Message) error {
		r := move(batch)
		switch {
		case r.Fate == transfer.Stored:
			b.Messages = batch
			d.countMoved(b, r.Node.Name)
		case r.Tried > 0:
			return fmt.Errorf("%s: %w", r.Node.Name, r.Err)
		}
		return r.Err
	}
}

func (d *Drainer) countMoved(b transfer.Batch, to string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := int64(len(b.Messages)); b.History {
		d.status.HistoryMoved += n
	} else {
		d.status.Moved += n
		d.status.MovedTo[to] += n
	}
}
