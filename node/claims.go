package node

import (
	"context"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// claimQuestion asks a node what its consumers have done with deliveries that an earlier leader of their journal has made.
type claimQuestion struct {
	Topic      string           `json:"topic"`
	Channel    string           `json:"channel"`
	Deliveries []queue.Delivery `json:"deliveries"`
}

const (
	// maxClaimBytes limits the JSON of a question, and that of its answer.
	maxClaimBytes = 1 << 20

	// claimsPerCall is how many deliveries one call asks about. Many more would not fit into
	// maxClaimBytes. Fewer would slow a failover, since the calls are made one after another.
	claimsPerCall = 2500
)

var claimCall = peers.Call[claimQuestion, []queue.Claim]{
	Name: "claims", Question: peers.JSON[claimQuestion](maxClaimBytes), Answer: peers.JSON[[]queue.Claim](maxClaimBytes),
	CallOptions: peers.CallOptions{Timeout: time.Second, SkipSuspects: true},
}

// claims asks all nodes that have a topic whether their consumers still hold, or have answered, messages that a
// journal's previous leader delivered. The new leader then need not deliver those again.
func (h *queueHooks) claims(topic, channel string, deliveries []queue.Delivery) (all []queue.Claim) {
	p := h.node.Load().peers
	for some := range slices.Chunk(deliveries, claimsPerCall) {
		answers, missing := claimCall.AskAll(context.Background(), p, p.Holders(topic), claimQuestion{topic, channel, some})
		for _, a := range answers {
			all = append(all, a.Value...)
		}
		all = append(all, assumedClaims(some, p.ExpectedReturn(missing))...)
	}
	return all
}

// assumedClaims returns the claims to assume for nodes that did not answer. If those nodes have stopped, there are
// none. Otherwise their consumers may still hold the messages, so all count as in flight. Nodes that are expected back
// soon get peers.HealTime to answer them.
func assumedClaims(deliveries []queue.Delivery, expected peers.ExpectedReturn) (all []queue.Claim) {
	var wait time.Duration
	switch expected {
	case peers.NoneExpected:
		return nil
	case peers.BackSoon:
		wait = peers.HealTime
	}
	for _, d := range deliveries {
		all = append(all, queue.Claim{Delivery: d, Outcome: queue.Kept, Left: wait})
	}
	return all
}

// answerClaims handles claimCall: it returns what this node's consumers have done with some deliveries.
func (n *Node) answerClaims(_ context.Context, asked claimQuestion) ([]queue.Claim, error) {
	t := n.broker.FindTopic(asked.Topic)
	if t == nil {
		return nil, nil
	}
	c := t.FindChannel(asked.Channel)
	if c == nil {
		return nil, nil
	}
	return c.Claims(asked.Deliveries), nil
}
