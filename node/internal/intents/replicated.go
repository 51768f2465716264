package intents

import (
	"context"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// A channel of a replicated topic spreads by itself: it appears in the journals of its node, so the nodes
// with their replicas create it (missing.go), and it appears in their journals in turn. Meanwhile it
// misses what is published on those nodes. So a create takes the same way before it answers.

// replicaChannelCall makes a node create a channel that is about to appear in one of its replicas. The
// answer has the ids of the nodes to which it will spread from there.
var replicaChannelCall = peers.Call[api.QueueName, []string]{
	Name: "replica-channel", Question: peers.JSON[api.QueueName](4 << 10), Answer: peers.JSON[[]string](1 << 20),
	CallOptions: peers.ChangeOptions,
}

// spreadToReplicas returns when a channel of this node is on all nodes to which replicas would bring
// it, or when the time for a change is up. A node that does not answer holds up no other.
func (in *Intents) spreadToReplicas(name api.QueueName) {
	others := in.peers.Others()
	lacks := func(m peers.Member) bool {
		return in.peers.HasReplicas(m) && in.registry.Lacks(m.ID, name.Topic, []string{name.Channel}) != nil
	}
	if !slices.ContainsFunc(others, lacks) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), replicaChannelCall.Timeout)
	defer cancel()
	var asked sync.Map
	var visit func(ids []string)
	visit = func(ids []string) {
		next := others.Where(func(m peers.Member) bool {
			if !slices.Contains(ids, m.ID) {
				return false
			}
			_, wasAsked := asked.LoadOrStore(m.ID, nil)
			return !wasAsked
		})
		in.peers.Visit(context.Background(), next, replicaChannelCall.CallOptions, func(_ context.Context, m peers.Member) error {
			further, err := replicaChannelCall.Ask(ctx, in.peers, m.ID, name) // all calls share one deadline
			visit(further)
			return err
		})
	}
	visit(in.o.Followers(name.Topic))
}

// answerReplicaChannel handles replicaChannelCall.
func (in *Intents) answerReplicaChannel(ctx context.Context, name api.QueueName) ([]string, error) {
	if err := in.peers.CatchUp(ctx, peers.Asker(ctx)); err != nil { // for the channel's stamp
		return nil, err
	}
	_, _ = in.Channels.copyQueues(name.Topic, []string{name.Channel}, func(string) bool {
		return in.Missing.isWanted(name.Topic, name.Channel)
	})
	if !in.Local.has(name.Topic, name.Channel) {
		in.Channels.match(name.Topic) // if it was deleted on this node alone, the next message brings it back
		return nil, nil
	}
	return in.o.Followers(name.Topic), nil
}
