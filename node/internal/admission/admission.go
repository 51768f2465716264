// Package admission says how publishers fare at a node. Commands, pages, metrics and alerts all have it from here.
//
//	forecast.go  which topics would refuse a publish now. It has no rules: it asks those that a publish passes
//	tally.go     the publishes that were refused
//	reason.go    one word for each error
//	times.go     how long publishes take
package admission

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/homes"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Options configures an Intake.
type Options struct {
	Broker   *queue.Broker
	Journals *durable.Journals
	Registry *registry.Registry
	Homes    *homes.Homes
	Sender   *transfer.Sender
	Disk     homes.Disk
	Policies func() policy.Rules

	// PolicyOf is like Policies().For, but does not parse the settings again.
	PolicyOf func(topic string) policy.Limits

	// CheckBatch returns an error if this node takes no such batch from another node, whatever the state of its topic.
	CheckBatch func(transfer.Batch) error
}

// Intake knows which publishes a node refuses.
type Intake struct {
	Times Times

	o     Options
	tally *tally
}

// New returns an Intake, which tracks refused publishes, and lets other nodes ask which topics this one would refuse.
func New(o Options) *Intake {
	in := &Intake{o: o, tally: newTally()}
	o.Sender.AnswerForecasts(in.obstacleForOthers)
	return in
}

// Refused counts a publish that has failed. reason is set if the protocol layer refused it, and is otherwise derived from
// err.
func (in *Intake) Refused(topic string, reason api.Reason, err error) {
	text := protocolTexts[reason]
	if reason == "" {
		reason, text = in.reasonOf(topic, err), err.Error()
	} else if in.o.Broker.FindTopic(topic) == nil && !in.o.Registry.Lookups.Known(topic, "") { // a stranger may have made the name up
		topic = ""
	}
	in.tally.add(subject{topic, reason}, text)
}

// Totals returns the number of refused publishes for every reason.
func (in *Intake) Totals() map[api.Reason]uint64 { return in.tally.totals() }

// Refusals returns the topics that refuse publishes now or have lately, sorted. It may wait half a second for other nodes.
func (in *Intake) Refusals(ctx context.Context) []api.TopicRefusal {
	all := in.tally.recent()
	for topic, err := range in.forecast(ctx) {
		s := subject{topic, in.reasonOf(topic, err)}
		all[s] = api.TopicRefusal{Topic: topic, Reason: s.reason, Text: err.Error(), Now: true, Lately: all[s].Lately}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b api.TopicRefusal) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Reason, b.Reason))
	})
}
