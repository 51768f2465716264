package intents

import (
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/policies"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// idleTopic records when a topic was first found idle.
type idleTopic struct {
	published uint64
	since     time.Time
}

// IdleTopics deletes the topics of this node that have been idle for longer than their policy allows.
type IdleTopics struct {
	broker   *queue.Broker
	registry *registry.Registry
	policies *policies.Store
	local    *Applier

	idle map[*queue.Topic]idleTopic // at the last check; only Run uses it
}

// Run deletes idle topics until ctx is done.
func (d *IdleTopics) Run(ctx context.Context) {
	d.policies.Sweep(ctx, policy.IdleDelete, func(time.Duration) {
		d.deleteIdle()
		d.dropIdleNames()
	})
}

// deleteIdle deletes the topics whose time is over, and notes those that are idle.
func (d *IdleTopics) deleteIdle() {
	now, next := time.Now(), map[*queue.Topic]idleTopic{}
	for _, t := range d.broker.Topics() {
		limit := d.policies.For(t.Name()).IdleDelete
		published, idle := t.Idle()
		if limit <= 0 || !idle || t.Joining() {
			continue
		}
		was, wasIdle := d.idle[t]
		if !wasIdle || was.published != published {
			was = idleTopic{published, now}
		}
		next[t] = was
		if now.Sub(was.since) >= limit {
			d.local.deleteIfIdle(t, published, limit)
		}
	}
	d.idle = next
}

// dropIdleNames removes the topic names that this node has inherited from forgotten nodes, once idle-delete would have
// deleted the topics there.
func (d *IdleTopics) dropIdleNames() {
	for topic, age := range d.registry.Inherited() {
		if limit := d.policies.For(topic).IdleDelete; limit > 0 && age >= limit {
			d.registry.DropInherited(topic)
		}
	}
}
