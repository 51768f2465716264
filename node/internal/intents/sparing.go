package intents

import (
	"context"
	"errors"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// The sender of a delete at the nsqd port may have seen only that node, as a script for NSQ has. So a sparing delete
// takes nothing from the others:
//
//	queue    others                                        is deleted
//	topic    the mesh has any                              on this node
//	channel  one has a consumer                            on this node
//	channel  one has a backlog, or cannot say              on this node, unless a consumer has just left here
//	channel  none of that                                  on all nodes, or the others would give it back
//
// A consumer that has just left is taken for a program that deletes its own channel, and wants no backlog.

// ErrNeedsScope refuses a sparing delete that would stay on this node, although the topic's home stores for all nodes.
var ErrNeedsScope = errors.New("other nodes use this queue, which is stored at its topic's home: add scope=mesh to delete it for all")

// The answers to usageCall, from the least use to the most.
const (
	usageNone      = "none"
	usageBacklog   = "backlog"
	usageConsumers = "consumers"
)

// usageCall asks a node what the delete of a channel would take from it.
var usageCall = peers.Call[api.QueueName, string]{
	Name: "channel-usage", Question: peers.JSON[api.QueueName](4 << 10), Answer: peers.Text, CallOptions: peers.ChangeOptions,
}

// answerUsage counts the topic's own messages as a backlog too, because the channel has yet to get them.
func (in *Intents) answerUsage(_ context.Context, name api.QueueName) (string, error) {
	if _, c := in.findChannel(name.Topic, name.Channel); c != nil && c.LocalConsumers().Count > 0 {
		return usageConsumers, nil
	}
	if inTopic, inChannel := in.broker.MayHaveBacklog(name.Topic, name.Channel); inTopic || inChannel {
		return usageBacklog, nil
	}
	return usageNone, nil
}

// isNeededElsewhere reports whether a sparing delete of a channel must stay on this node. catchUpErr is set if a live
// node may have the topic without this one knowing.
func (in *Intents) isNeededElsewhere(ctx context.Context, i registry.Intent, catchUpErr error) bool {
	answers, missing := peers.Gather(ctx, in.peers, in.otherHolders(i.Topic), usageCall.CallOptions,
		func(ctx context.Context, m peers.Member) (string, error) {
			usage, err := usageCall.Ask(ctx, in.peers, m.ID, api.QueueName{Topic: i.Topic, Channel: i.Channel})
			if err != nil { // a node of the last release lacks the call, and an error would mark it as hanging
				return usageConsumers, nil
			}
			return usage, nil
		})
	reports := func(usage string) bool {
		return slices.ContainsFunc(answers, func(a peers.Answer[string]) bool { return a.Value == usage })
	}
	if reports(usageConsumers) || slices.ContainsFunc(missing, func(a peers.Absence) bool { return a.Alive }) {
		return true
	}
	if _, c := in.findChannel(i.Topic, i.Channel); c != nil && c.WasJustLeft() {
		return false
	}
	return reports(usageBacklog) || missing != nil || catchUpErr != nil
}

// deleteSparingly deletes a queue on this node alone, and reports the nodes that keep it.
func (in *Intents) deleteSparingly(ctx context.Context, i registry.Intent) (err error) {
	if in.policies.For(i.Topic).Homed() && in.mayExistElsewhere(i.Topic) {
		return ErrNeedsScope
	}
	if i.Channel == "" {
		err = in.deleteTopicLocally(KeepChannelNames(ctx), i.Topic)
	} else {
		err = in.Delete(Alone(ctx), i)
	}
	var keptBy []string
	for _, m := range in.otherHolders(i.Topic) {
		if i.Channel == "" || in.registry.Lacks(m.ID, i.Topic, []string{i.Channel}) == nil {
			keptBy = append(keptBy, m.Name)
		}
	}
	reportDropped(ctx, api.Dropped{KeptBy: keptBy})
	return err
}
