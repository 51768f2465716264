package node

import (
	"context"
	"errors"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	emptyPurpose  = "empty" // question: an emptying; answer: the text of an error, or nothing
	maxEmptyBytes = 4 << 10
)

// emptying names the channel to empty at a topic's home, or the topic queue if Channel is empty.
type emptying struct {
	Topic   string `json:"Topic"`
	Channel string `json:"Channel"`
}

// Empty drops the messages of a channel, or those of the topic queue if channel is empty. On a stock nsqd that covers everything that was
// published through it. So Empty also empties the topic's home, unless the change is for this node alone.
func (n *Node) Empty(ctx context.Context, topic, channel string) error {
	home := n.Policies().For(topic).Home
	err, away := queue.ErrTopicNotFound, !n.leadsHome(home)
	if t := n.broker.FindTopic(topic); t != nil {
		err, away = t.EmptyQueue(channel), t.Away()
	}
	if home.IsZero() || !away || isAlone(ctx) || names.Ephemeral(topic) {
		return err
	}
	if errors.Is(err, queue.ErrTopicNotFound) || errors.Is(err, queue.ErrChannelNotFound) { // only the home may have it
		err = n.find(ctx, topic, channel)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	for e := (emptying{topic, channel}); ; {
		err := n.emptyAtHome(ctx, home, e)
		if err == nil || home.Replicas == 1 || !sleep.For(ctx, maxQuorumPause) { // as a publish does, it waits for a takeover
			return err
		}
		if err := n.emptyAsHome(e); !errors.Is(err, queue.ErrAway) { // this node has taken over
			return err
		}
	}
}

// emptyAtHome asks all nodes that may lead a home at the same time. Only the leader acts.
func (n *Node) emptyAtHome(ctx context.Context, home policy.Home, e emptying) error {
	ctx, cancel := context.WithCancel(ctx)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer cancel()
	nodes := n.mayLead(home, transferBatch{topic: e.Topic})
	results := make(chan error, len(nodes))
	for _, to := range nodes {
		asked.Go(func() {
			var refusal string
			err := n.askJSON(ctx, to.owner, emptyPurpose, e, &refusal, maxEmptyBytes)
			if err == nil && refusal != "" {
				err = recognize(errors.New(refusal))
			}
			results <- err
		})
	}
	failed := errNoOtherNode
	for range nodes {
		if err := <-results; err == nil {
			return nil
		} else if !errors.Is(err, queue.ErrAway) {
			failed = err
		}
	}
	return n.homeError(home, failed)
}

// RunEmptying empties the queues whose home is here for other nodes, until ctx is done.
func (n *Node) RunEmptying(ctx context.Context) error {
	return answerJSON(ctx, n, emptyPurpose, maxEmptyBytes, func(_ context.Context, e emptying) string {
		if err := n.emptyAsHome(e); err != nil {
			return err.Error()
		}
		return ""
	})
}

func (n *Node) emptyAsHome(e emptying) error {
	n.Copy(e.Topic, "") // only the topic knows whether this node leads its home
	t := n.broker.FindTopic(e.Topic)
	if t == nil {
		if n.isHome(n.Policies().For(e.Topic).Home) {
			return nil
		}
		return queue.ErrAway
	}
	if homeOf(t.Policy()).IsZero() || t.Away() {
		return queue.ErrAway
	}
	if err := t.EmptyQueue(e.Channel); !errors.Is(err, queue.ErrChannelNotFound) {
		return err
	}
	return nil // the channel has no messages here
}
