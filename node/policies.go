package node

import (
	"context"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Policies returns all policies in force on this node, the most general first.
func (n *Node) Policies() policy.Rules { return n.policies.Rules() }

// PolicyOf returns the effective policy of a topic on this node.
func (n *Node) PolicyOf(topic string) policy.Limits { return n.policies.For(topic) }

// PoliciesKeepMessages reports whether any policy in force keeps messages or their ids, as retain,
// dedupe and dead-letter do. Its cost does not grow with the number of policies.
func (n *Node) PoliciesKeepMessages() bool { return n.policies.KeepsMessages() }

// PolicyChanges returns a channel that receives after each change of the policies. Changes may coalesce.
func (n *Node) PolicyChanges() <-chan struct{} { return n.policies.Changes() }

// ChangePolicy changes a policy on all nodes, on this one before it returns, and reports what that means. Its errors are policy.ErrInvalid,
// ErrNoPolicy and ErrNoQuorum.
func (n *Node) ChangePolicy(ctx context.Context, c policy.Change) (api.PolicyChange, error) {
	return n.changer.Change(ctx, c)
}

// PreviewPolicy returns what ChangePolicy would, and changes nothing.
func (n *Node) PreviewPolicy(ctx context.Context, c policy.Change) (api.PolicyChange, error) {
	return n.changer.Preview(ctx, c)
}

// Definitions returns the API for exporting the mesh's policies, topics and channels, and comparing them with a file.
func (n *Node) Definitions() Definitions { return n.changer.Definitions() }

// SetFilePolicies replaces the policies of this node's config file, all at once.
func (n *Node) SetFilePolicies(rules []policy.Rule) { n.policies.SetFile(rules) }

// Schedules describes the schedule of each topic that has one, or that of one topic.
func (n *Node) Schedules(topic string) map[string]ScheduleStatus { return n.scheduler.Status(topic) }

// ScheduleEntries describes the entries of a topic's schedule. It returns nil if the topic has none.
func (n *Node) ScheduleEntries(topic string) []ScheduleEntry { return n.scheduler.Entries(topic) }

// mayCreate returns an error if a topic is being restored, or if no node has it and auto-create, max-topics or an
// older member forbids it. It waits until this node has the policies of the mesh.
func (n *Node) mayCreate(topic string) error {
	n.broker.AwaitSync()
	if err := n.policies.CheckOpen(topic); err != nil {
		return err
	}
	if err := n.checkAutoCreate(topic); err != nil {
		return err
	}
	if err := n.peers.CheckReserved(topic); err != nil && !n.registry.Lookups.Known(topic, "") { // workers may finish its calls
		return err
	}
	return n.policies.CheckTopicLimit(topic)
}

// checkAutoCreate returns an error if no node has a topic, and its policy has auto-create=false.
func (n *Node) checkAutoCreate(topic string) error {
	if !n.policies.For(topic).NoAutoCreate || n.awaitTopic(topic) {
		return nil
	}
	return fmt.Errorf("%w: topic %q does not exist and policy does not let it be made by publishing or subscribing (auto-create is false)",
		queue.ErrNoAutoCreate, topic)
}

// newTopicWait is how long a topic that was just created on another node may take to become known
// here. With less, its first clients could be refused. With more, a client that names a missing
// topic waits longer for its error.
const newTopicWait = 500 * time.Millisecond

// awaitTopic reports whether the mesh's lookups know a topic. It waits up to newTopicWait for the
// topic to appear, in case another node has just created it.
func (n *Node) awaitTopic(topic string) bool {
	timeout := time.After(newTopicWait)
	for {
		changed := n.registry.Lookups.View().Changed()
		if n.registry.Lookups.Known(topic, "") {
			return true
		}
		select {
		case <-changed:
		case <-timeout:
			return false
		}
	}
}
