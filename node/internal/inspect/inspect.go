// Package inspect reads the messages of a topic on all nodes: it searches them (find.go), and reads or replays their history (replay.go).
// Each node answers for its own queues and for the journals that it leads. A result is complete, or names the nodes that it lacks.
// backup.go gives a backup this node's part.
package inspect

import (
	"log/slog"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Options configures an Inspector.
type Options struct {
	Broker   *queue.Broker
	Journals *durable.Journals
	Registry *registry.Registry
	Peers    *peers.Peers
	Origins  *transfer.Origins

	Policies func() policy.Rules
	PolicyOf func(topic string) policy.Limits // like Policies().For, and quick among many rules
	Channels func(topic string) []string      // the non-ephemeral ones that this node has or knows of
	Copies   func(topic string) []peers.Copy  // this node's replicas of journals that may have messages of a topic
	Created  func(topic string)               // is called after a replay has created a channel

	MaxMsgSize int64
	Log        *slog.Logger
}

// Inspector asks the mesh about messages, and gives this node's answers.
type Inspector struct {
	o           Options
	searchCall  peers.Call[search.Question, roundAnswer]
	historyCall peers.Call[question, answer]
	searching   chan struct{} // is full while a round of a search reads
}

// The purposes of an Inspector's streams.
const (
	SearchPurpose  = "search"
	HistoryPurpose = "history"
)

// New returns an Inspector, which answers other nodes while Peers.Serve runs.
func New(o Options) *Inspector {
	in := &Inspector{o: o, searchCall: newSearchCall(o.MaxMsgSize), historyCall: newHistoryCall(o.MaxMsgSize), searching: make(chan struct{}, 1)}
	in.searchCall.Handle(o.Peers, in.searchHere)
	in.historyCall.Handle(o.Peers, in.answerHistory)
	return in
}

// meshName returns a name for a journal that is unique in the mesh. localName reverses it.
func (in *Inspector) meshName(name string) string {
	if durable.OnlyHere(name) {
		return name + "@" + in.o.Registry.ID()
	}
	return name
}

// localName strips the "@NODE" suffix that meshName gives to this node's unreplicated journals.
func (in *Inspector) localName(name string) string {
	return strings.TrimSuffix(name, "@"+in.o.Registry.ID())
}
