package node

import (
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

// A topic is checked idleChecks times before its idle-delete time is over, within the two bounds.
const (
	idleChecks    = 10
	minIdlePeriod = 100 * time.Millisecond
	maxIdlePeriod = time.Minute
)

// idleTopic records when a topic was first found idle.
type idleTopic struct {
	topic    *queue.Topic
	messages uint64
	since    time.Time
}

// RunIdle deletes topics of this node that have been idle for longer than their policy allows, until ctx is done. It sleeps
// while no topic has such a policy.
func (n *Node) RunIdle(ctx context.Context) error {
	idle := map[string]idleTopic{}
	changed := n.PolicyChanges()
	for {
		var again <-chan time.Time
		if period := idlePeriod(n.Policies()); period > 0 {
			idle = n.deleteIdle(idle, time.Now())
			n.dropIdleNames()
			again = time.After(period)
		} else {
			clear(idle)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-again:
		case <-changed:
		}
	}
}

// deleteIdle deletes the topics whose time is over, and returns those that are idle. known is its last result.
func (n *Node) deleteIdle(known map[string]idleTopic, now time.Time) map[string]idleTopic {
	next := map[string]idleTopic{}
	for _, t := range n.broker.Topics() {
		limit := n.Policies().For(t.Name()).IdleDelete
		messages, idle := t.Idle()
		if limit <= 0 || !idle || t.Joining() {
			continue
		}
		was := known[t.Name()]
		if was.topic != t || was.messages != messages {
			was = idleTopic{t, messages, now}
		}
		if next[t.Name()] = was; now.Sub(was.since) >= limit {
			n.deleteIfIdle(t, messages, limit)
		}
	}
	return next
}

// dropIdleNames ends the names of forgotten nodes when those nodes would have deleted them.
func (n *Node) dropIdleNames() {
	for topic, age := range n.registry.Inherited() {
		if limit := n.Policies().For(topic).IdleDelete; limit > 0 && age >= limit {
			n.registry.DropInherited(topic)
		}
	}
}

// idlePeriod is the time between checks that suits the shortest idle-delete time; 0 if there is none.
func idlePeriod(rules policy.Rules) (period time.Duration) {
	for _, r := range rules {
		d, err := typed.Duration(r.Policy["idle-delete"])
		if err != nil || d <= 0 {
			continue
		}
		d = min(max(d/idleChecks, minIdlePeriod), maxIdlePeriod)
		if period == 0 || d < period {
			period = d
		}
	}
	return period
}

// deleteIfIdle deletes a topic on this node alone: others may use theirs.
func (n *Node) deleteIfIdle(t *queue.Topic, messages uint64, limit time.Duration) {
	n.applying.Lock()
	defer n.applying.Unlock()
	done, err := n.broker.DeleteIdle(t, messages)
	switch {
	case err != nil:
		n.o.Log.Error("failed to delete idle topic", "topic", t.Name(), "err", err)
	case done:
		n.updateRegistry(t.Name())
		n.o.Log.Info("idle topic deleted", "topic", t.Name(), "idle-delete", limit)
	}
}
