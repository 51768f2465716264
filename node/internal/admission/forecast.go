package admission

import (
	"cmp"
	"context"
	"maps"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// forecast returns the topics that would refuse even the smallest publish now, with their errors. Where this node would
// forward the publish, it asks the other nodes too.
func (in *Intake) forecast(ctx context.Context) map[string]error {
	refused := map[string]error{}
	forwarded := map[transfer.Destination]map[string]error{}
	for _, topic := range in.topics() {
		err := in.obstacle(topic)
		if queue.Refused(err) {
			refused[topic] = err
		}
		if !transfer.OthersMayTake(err) {
			continue
		}
		l := in.limits(topic)
		to := transfer.Destination{Safety: l.Safety(), WithoutDefault: l.WithoutDefault().Safety(), Home: in.o.Homes.Of(topic)}
		if l.Homed() && to.Home.IsZero() { // the first publish will make the mesh choose a home
			continue
		}
		if forwarded[to] == nil {
			forwarded[to] = map[string]error{}
		}
		forwarded[to][topic] = err
	}
	maps.Copy(refused, in.o.Sender.Forecast(ctx, forwarded))
	return refused
}

// topics returns the topics for which this node predicts refusals: its own, and known ones that no live node has.
func (in *Intake) topics() (all []string) {
	for _, t := range in.o.Broker.Topics() {
		if !t.Joining() { // until then publishers wait, and are not refused
			all = append(all, t.Name())
		}
	}
	if len(in.o.Policies()) == 0 { // without policies, a publish simply creates a missing topic
		return all
	}
	view := in.o.Registry.Lookups.View()
	for _, topic := range view.Topics() {
		if t := view.Topic(topic); t != nil && in.o.Broker.FindTopic(topic) == nil && len(t.Producers()) == 0 {
			all = append(all, topic)
		}
	}
	return all
}

// obstacle returns why this node would not store a message itself, or nil.
func (in *Intake) obstacle(topic string) error {
	if t := in.o.Broker.FindTopic(topic); t != nil {
		if t.PassesThrough() { // it needs no journal
			return t.Obstacle()
		}
		return cmp.Or(t.Obstacle(), durable.Of(t).Obstacle())
	}
	l := in.limits(topic)
	if err := cmp.Or(queue.CheckOpen(topic, &l), in.o.Broker.Refusal()); err != nil {
		return err
	}
	return in.obstacleOfNew(topic, &l)
}

// obstacleOfNew returns why a topic would find no journal here, if a publish created it.
func (in *Intake) obstacleOfNew(topic string, l *policy.Limits) error {
	switch {
	case !l.Durable():
		return nil
	case l.Homed() && !in.o.Homes.Leads(topic):
		return queue.ErrAway
	case !in.o.Journals.Takes(l):
		return queue.ErrNotLeader
	}
	if _, refused := in.o.Disk.Refuses(topic); refused {
		return journal.ErrFull
	}
	return nil
}

// obstacleForOthers returns why this node would decline a batch that another node forwards, or nil.
func (in *Intake) obstacleForOthers(b transfer.Batch) error {
	if err := in.o.CheckBatch(b); err != nil {
		return err
	}
	return in.obstacle(b.Topic)
}

// limits returns a topic's policy with its present home, or no limits for an ephemeral topic.
func (in *Intake) limits(topic string) policy.Limits {
	if names.Ephemeral(topic) {
		return policy.Limits{}
	}
	return in.o.Homes.Limit(topic, in.o.PolicyOf(topic))
}
