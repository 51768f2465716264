package intents

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

type droppedKey struct{}

// ReportDrops returns a context for one delete or empty, which then adds to report what it has dropped on all nodes.
func ReportDrops(ctx context.Context, report *api.Dropped) context.Context {
	return context.WithValue(ctx, droppedKey{}, report)
}

func reportDropped(ctx context.Context, d api.Dropped) {
	if report, wanted := ctx.Value(droppedKey{}).(*api.Dropped); wanted {
		report.Add(d)
	}
}

// dropCountLifetime is longer than any change waits for other nodes.
const dropCountLifetime = 15 * time.Second

// dropCountCall takes a node's count of the messages that it has dropped from a queue.
var dropCountCall = peers.Call[api.QueueName, api.Dropped]{
	Name: "receipt", Question: peers.JSON[api.QueueName](4 << 10), Answer: peers.JSON[api.Dropped](1 << 20),
	CallOptions: peers.CallOptions{Timeout: 500 * time.Millisecond, SkipSuspects: true},
}

// dropCounts holds what this node has dropped, until the node that made the change collects it. The answer to that
// node's call cannot carry it, because gossip or the catalog may bring a delete first.
type dropCounts struct {
	broker *queue.Broker
	peers  *peers.Peers
	rules  func() policy.Rules

	// usage is Options.JournalUsage.
	usage func() (own, copies []map[string]journal.Usage)

	// waiting maps each api.QueueName to the *api.Dropped that nobody has collected yet.
	waiting sync.Map
}

// noteDelete records how many messages a channel holds, or the topic if channel is empty, just before the caller
// deletes it.
func (dc *dropCounts) noteDelete(topic, channel string) {
	d := new(droppedOf(dc.broker.Inventory(topic, channel)))
	if channel == "" {
		d.Retained = dc.retained(topic)
	}
	dc.keep(api.QueueName{Topic: topic, Channel: channel}, d)
}

// droppedOf returns the report of a node that drops these messages.
func droppedOf(i queue.Inventory) api.Dropped {
	return api.Dropped{Topics: i.Topics, UncountedStores: i.Uncounted}
}

// retained counts a topic's retained messages in the journals that this node delivers from.
func (dc *dropCounts) retained(topic string) (n int64) {
	if l := dc.rules().For(topic); l.Retain == 0 && l.RetainBytes == 0 { // spares the call of usage, which visits all topics
		return 0
	}
	own, _ := dc.usage()
	for _, topics := range own {
		n += topics[topic].RetainedMessages
	}
	return n
}

// keep holds a count of dropped messages for a while, for the node that began the delete or empty to collect.
func (dc *dropCounts) keep(q api.QueueName, d *api.Dropped) {
	dc.waiting.Store(q, d)
	time.AfterFunc(dropCountLifetime, func() { dc.waiting.CompareAndDelete(q, d) })
}

// take returns and forgets the count of messages that a change has dropped from a queue, so that none is reported
// twice.
func (dc *dropCounts) take(_ context.Context, q api.QueueName) (api.Dropped, error) {
	if d, found := dc.waiting.LoadAndDelete(q); found {
		return *d.(*api.Dropped), nil
	}
	if len(dc.broker.Inventory(q.Topic, q.Channel).Topics) > 0 {
		return api.Dropped{}, errors.New("the change has not arrived yet")
	}
	return api.Dropped{}, nil
}

// collect asks members what a delete or empty has dropped from a queue, and adds that to the report in ctx (see
// ReportDrops).
func (dc *dropCounts) collect(ctx context.Context, members peers.Members, q api.QueueName) {
	answers, missing := peers.Gather(context.WithoutCancel(ctx), dc.peers, members, dropCountCall.CallOptions, dc.askOrUncounted(q))
	for _, a := range answers {
		reportDropped(ctx, a.Value)
	}
	reportDropped(ctx, api.Dropped{Uncounted: missing.Names()})
}

// askOrUncounted returns a function that asks a member how many messages it dropped from q, or lists it as uncounted.
// It returns no error, which would mark a member as hanging that the change has merely not reached yet.
func (dc *dropCounts) askOrUncounted(q api.QueueName) func(context.Context, peers.Member) (api.Dropped, error) {
	return func(ctx context.Context, m peers.Member) (api.Dropped, error) {
		if d, err := dropCountCall.Ask(ctx, dc.peers, m.ID, q); err == nil {
			return d, nil
		}
		return api.Dropped{Uncounted: []string{m.Name}}, nil
	}
}
