package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// FindJob returns the latest unfinished message with an id in a topic with replace or unique, wherever its home is, or
// nil. The answer includes every publish and cancel that any node had acknowledged before the call; a node that cannot
// be sure of that fails. If the message is a dead letter, origins says where it has failed. FindJob creates no topic.
func (n *Node) FindJob(ctx context.Context, topic, id string) (_ *message.Message, origins []queue.Letter, _ error) {
	if !n.broker.SyncedBefore(ctx.Done()) {
		return nil, nil, ctx.Err()
	}
	if err := n.peers.CheckReserved(topic); err != nil {
		return nil, nil, err
	}
	job, err := n.sender.Find(ctx, n.finder(), topic, id)
	switch {
	case err != nil:
		return nil, nil, err
	case job.Message == nil && n.broker.FindTopic(topic) == nil:
		return nil, nil, n.checkAutoCreate(topic)
	case job.Message == nil:
		return nil, nil, nil
	}
	// A leader that was down when the letter was stored has missed its origin.
	if len(job.Letters) == 0 && slices.Contains(n.Policies().DeadLetterTopics(), topic) {
		n.sender.Origins.Learn(ctx, []message.ID{job.Message.ID})
		job.Letters = n.broker.Letters(job.Message.ID)
	}
	return job.Message, job.Letters, nil
}

func (n *Node) finder() transfer.Finder {
	return transfer.Finder{Locate: n.homes.Locate, FindHere: n.findJobHere}
}

// findJobHere is FindJob at the leader of the topic's home. On other nodes it fails, if only with queue.ErrAway.
func (n *Node) findJobHere(topic, typed string) (*message.Message, error) {
	n.broker.AwaitSync() // until then the topic may have been deleted, or its home given up
	limits := n.policies.For(topic)
	if limits.JobField().IsZero() || names.Ephemeral(topic) {
		return nil, queue.ErrNoReplace
	}
	if err := queue.CheckOpen(topic, &limits); err != nil {
		return nil, err
	}
	id, err := limits.JobField().ParseID(typed)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", queue.ErrNoField, err)
	}
	if t := n.broker.FindTopic(topic); t != nil {
		return findByValues(durable.Of(t), id)
	}
	if n.homes.IsEmptyHere(topic) {
		return nil, nil
	}
	return nil, queue.ErrAway
}

// findByValues looks for a job under each value that its id may have.
func findByValues(t *durable.Topic, id field.TypedID) (*message.Message, error) {
	for i, value := range id.Values() {
		m, err := t.FindJob(value)
		if err != nil || (m != nil && (i == 0 || id.Matches(m.Body))) {
			return m, err
		}
	}
	return nil, nil
}
