package node

import (
	"context"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/internal/fence"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Cancel removes the unfinished messages with an id from all channels of a topic with replace or unique, wherever its
// home is. It waits and fails like a publish, so after an error the messages may be cancelled all the same.
func (n *Node) Cancel(ctx context.Context, topic, id string) (message.Cancellation, error) {
	return n.CancelInEpoch(ctx, fence.Epoch{}, topic, id)
}

// CancelInEpoch is like Cancel, but fails if the producer has begun a later epoch than e, as it does
// when it abandons a connection. So a delayed cancel cannot remove a newer job.
func (n *Node) CancelInEpoch(ctx context.Context, e fence.Epoch, topic, id string) (message.Cancellation, error) {
	return n.cancel(ctx, e, topic, id, false)
}

// Interrupt is like CancelInEpoch, and also asks the workers over HTTP to end the jobs that are running. While a member
// has release 1.2, it only cancels.
func (n *Node) Interrupt(ctx context.Context, e fence.Epoch, topic, id string) (message.Cancellation, error) {
	return n.cancel(ctx, e, topic, id, n.peers.AllHoldJobs())
}

func (n *Node) cancel(ctx context.Context, e fence.Epoch, topic, id string, interrupt bool) (message.Cancellation, error) {
	if !n.broker.SyncedBefore(ctx.Done()) {
		return message.NotFound, ctx.Err()
	}
	t, err := n.topicForCancel(topic)
	if err != nil {
		return message.NotFound, err
	}
	return n.sender.Cancel(e, t, id, interrupt)
}

// topicForForwardedCancel returns the topic for a cancel from another node, or why this node cannot
// take it.
func (n *Node) topicForForwardedCancel(b transfer.Batch) (*queue.Topic, error) {
	if err := n.checkBatch(b); err != nil {
		return nil, err
	}
	return n.topicForCancel(b.Topic)
}

// topicForCancel returns a topic once a home has been chosen for it, or queue.ErrNoReplace if it is
// ephemeral or lacks replace and unique. It creates a missing topic like a publish, because this
// node may not have heard yet of the first publish at another.
func (n *Node) topicForCancel(name string) (*queue.Topic, error) {
	if n.policies.For(name).JobField().IsZero() || names.Ephemeral(name) {
		return nil, queue.ErrNoReplace
	}
	if err := n.peers.CheckReserved(name); err != nil {
		return nil, err
	}
	t, err := n.Topic(name)
	if err != nil {
		return nil, err
	}
	return t, n.homes.Await(t)
}
