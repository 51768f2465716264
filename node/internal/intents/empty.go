package intents

import (
	"context"
	"errors"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/homes"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	// emptyTimeout is how long an empty waits for a home to answer, or to be taken over.
	emptyTimeout = 5 * time.Second

	// emptyPause is the time between two tries.
	emptyPause = 200 * time.Millisecond
)

// EmptyCall asks the leader of a topic's home to empty a queue. The answer is the text of an error, or empty.
var EmptyCall = peers.Call[emptyRequest, string]{
	Name: "empty", OnStream: true, Question: peers.JSON[emptyRequest](4 << 10), Answer: peers.JSON[string](4 << 10),
	CallOptions: peers.CallOptions{Timeout: emptyTimeout},
}

// emptyRequest names the channel to empty at a topic's home, or the topic queue if Channel is empty.
type emptyRequest struct {
	Topic   string `json:"Topic"`
	Channel string `json:"Channel"`
}

// Emptier empties queues, here and at the homes of their topics.
type Emptier struct {
	broker     *queue.Broker
	peers      *peers.Peers
	sender     *transfer.Sender
	intents    *Intents
	missing    *MissingQueues
	homes      *homes.Homes
	dropCounts *dropCounts
}

// Empty drops the messages of a channel, or those of the topic queue if channel is empty. If the topic's home is on
// another node, it empties the queue there too, unless ctx is Alone.
func (em *Emptier) Empty(ctx context.Context, topic, channel string) error {
	err := queue.ErrTopicNotFound // the result on this node
	homeIsElsewhere := !em.homes.Leads(topic)
	if t := em.broker.FindTopic(topic); t != nil {
		if IsAlone(ctx) || em.homes.Of(topic).IsZero() {
			return durable.Of(t).OnAll(func() error { // fails with ErrMoving if moving messages may have been missed
				_, err := em.emptyHere(ctx, t, channel)
				return err
			})
		}
		homeIsElsewhere, err = em.emptyHere(ctx, t, channel)
	}
	if em.homes.Of(topic).IsZero() || !homeIsElsewhere || IsAlone(ctx) {
		return err
	}
	if errors.Is(err, queue.ErrTopicNotFound) || errors.Is(err, queue.ErrChannelNotFound) {
		err = em.intents.find(ctx, topic, channel) // a queue that is missing here may still exist at the home
	}
	if err != nil {
		return err
	}
	return em.emptyFollowingHome(ctx, topic, channel)
}

// emptyFollowingHome empties a queue at its topic's home. Like a publish, it waits out a takeover or a handover.
func (em *Emptier) emptyFollowingHome(ctx context.Context, topic, channel string) error {
	ctx, cancel := context.WithTimeout(ctx, emptyTimeout)
	defer cancel()
	e := emptyRequest{topic, channel}
	for {
		err := em.emptyAtHome(ctx, em.homes.Of(topic), e)
		if err == nil || em.homes.NodeIsDown(topic) || !sleep.For(ctx, emptyPause) {
			return err
		}
		if err := em.emptyAsHome(ctx, e); !errors.Is(err, queue.ErrAway) { // this node has taken over
			return err
		}
	}
}

// emptyAtHome asks all nodes that may lead a home at the same time. Only the leader acts, and its answer ends the wait.
func (em *Emptier) emptyAtHome(ctx context.Context, home policy.Home, e emptyRequest) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	nodes := em.sender.MayLead(home, e.Topic)
	answers, missing := peers.Gather(ctx, em.peers, nodes, EmptyCall.CallOptions, func(ctx context.Context, m peers.Member) (string, error) {
		refusal, err := EmptyCall.Ask(ctx, em.peers, m.ID, e)
		if err == nil && refusal == "" {
			cancel()
		}
		return refusal, err
	})
	failed := missing.Err()
	for _, a := range answers {
		refusal := a.Value
		if refusal == "" {
			em.dropCounts.collect(ctx, peers.Members{a.From}, api.QueueName(e))
			return nil
		}
		if err := transfer.ParseText(refusal).Err; !errors.Is(err, queue.ErrAway) { // ErrAway says only that the node does not lead
			failed = err
		}
	}
	return em.sender.HomeError(home, failed)
}

// answer handles EmptyCall, and keeps the count of dropped messages for the caller to collect. refusal is empty on
// success.
func (em *Emptier) answer(ctx context.Context, e emptyRequest) (refusal string, _ error) {
	var dropped api.Dropped
	err := em.emptyAsHome(ReportDrops(ctx, &dropped), e)
	if err == nil {
		em.dropCounts.keep(api.QueueName(e), &dropped)
	}
	return transfer.ResultOf(err).Text(), nil
}

// emptyAsHome empties a queue if this node serves the topic's home. Otherwise it returns queue.ErrAway.
func (em *Emptier) emptyAsHome(ctx context.Context, e emptyRequest) error {
	em.missing.Copy(e.Topic, "") // create it here if the mesh has it: only a Topic knows whether its home is here
	t := em.broker.FindTopic(e.Topic)
	if t == nil {
		if em.homes.Of(e.Topic).Replicas == 1 && em.homes.Serves(e.Topic) {
			return nil // the home has no messages yet
		}
		return queue.ErrAway
	}
	if !em.homes.Serves(e.Topic) {
		return queue.ErrAway
	}
	away, err := em.emptyHere(ctx, t, e.Channel)
	switch {
	case away:
		return queue.ErrAway
	case errors.Is(err, queue.ErrChannelNotFound): // it has no messages here
		return nil
	}
	return err
}

// emptyHere empties a queue on this node. away reports that the topic's home was elsewhere before or afterwards, so
// that the home may still have messages.
func (em *Emptier) emptyHere(ctx context.Context, t *queue.Topic, channel string) (away bool, err error) {
	away = t.Away()
	reportDropped(ctx, droppedOf(em.broker.Inventory(t.Name(), channel)))
	err = t.EmptyQueue(channel)
	return away || t.Away(), err
}
