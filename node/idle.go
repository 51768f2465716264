package node

import (
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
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

// idleDeleter deletes the topics of this node that have been idle for longer than their policy allows.
type idleDeleter struct {
	broker   *queue.Broker
	registry *registry.Registry
	policies *policies
	local    *applier

	idle map[string]idleTopic // at the last check; only run uses it
}

func (d *idleDeleter) run(ctx context.Context) error {
	changed := d.policies.changes()
	for {
		var again <-chan time.Time
		if period := idlePeriod(d.policies.rules()); period > 0 {
			d.deleteIdle(time.Now())
			d.dropIdleNames()
			again = time.After(period)
		} else {
			clear(d.idle)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-again:
		case <-changed:
		}
	}
}

// deleteIdle deletes the topics whose time is over, and notes those that are idle.
func (d *idleDeleter) deleteIdle(now time.Time) {
	next := map[string]idleTopic{}
	for _, t := range d.broker.Topics() {
		limit := d.policies.rules().For(t.Name()).IdleDelete
		messages, idle := t.Idle()
		if limit <= 0 || !idle || t.Joining() {
			continue
		}
		was := d.idle[t.Name()]
		if was.topic != t || was.messages != messages {
			was = idleTopic{t, messages, now}
		}
		next[t.Name()] = was
		if now.Sub(was.since) >= limit {
			d.local.deleteIfIdle(t, messages, limit)
		}
	}
	d.idle = next
}

// dropIdleNames ends the names of forgotten nodes when those nodes would have deleted them.
func (d *idleDeleter) dropIdleNames() {
	for topic, age := range d.registry.Inherited() {
		if limit := d.policies.rules().For(topic).IdleDelete; limit > 0 && age >= limit {
			d.registry.DropInherited(topic)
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
