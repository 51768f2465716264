package node

import (
	"context"
	"errors"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	emptyTimeout = 5 * time.Second        // for a home to answer, or to be taken over
	emptyPause   = 200 * time.Millisecond // between two tries
)

// emptyCall is answered with the text of an error, or nothing.
var emptyCall = peers.Call[emptying, string]{
	Name: "empty", OnStream: true, Question: peers.JSON[emptying](4 << 10), Answer: peers.JSON[string](4 << 10),
	Terms: peers.Terms{Timeout: emptyTimeout},
}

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
	ctx, cancel := context.WithTimeout(ctx, emptyTimeout)
	defer cancel()
	for e := (emptying{topic, channel}); ; {
		err := n.emptyAtHome(ctx, home, e)
		if err == nil || home.Replicas == 1 || !sleep.For(ctx, emptyPause) { // as a publish does, it waits for a takeover
			return err
		}
		if err := n.emptyAsHome(e); !errors.Is(err, queue.ErrAway) { // this node has taken over
			return err
		}
	}
}

// emptyAtHome asks all nodes that may lead a home at the same time. Only the leader acts, and its answer ends the wait.
func (n *Node) emptyAtHome(ctx context.Context, home policy.Home, e emptying) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	nodes := n.sender.MayLead(home, e.Topic)
	answers, missing := peers.Gather(ctx, n.peers, nodes, emptyCall.Terms, func(ctx context.Context, m peers.Member) (string, error) {
		refusal, err := emptyCall.Ask(ctx, n.peers, m.ID, e)
		if err == nil && refusal == "" {
			cancel()
		}
		return refusal, err
	})
	failed := missing.Err()
	for _, a := range answers {
		if a.Value == "" {
			return nil
		}
		if err := transfer.ParseText(a.Value).Err; !errors.Is(err, queue.ErrAway) {
			failed = err
		}
	}
	return n.sender.HomeError(home, failed)
}

func (n *Node) answerEmptying(_ context.Context, e emptying) (refusal string, _ error) {
	return transfer.ResultOf(n.emptyAsHome(e)).Text(), nil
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
