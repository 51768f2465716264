// Package inspect counts, searches, reads and replays the messages of a topic on all nodes. Each node answers
// for its own queues and for the journals that it leads. A result is complete, or names the nodes that
// it lacks.
//
//	find.go           turns a user's search into queries, and their hits into a page
//	find_job.go       the queries for the id of a job
//	find_round.go     one round of a search, at the asking node and at those that answer
//	find_attempts.go  who has had the messages of a page, and how that ended
//	field.go          finds and cancels the jobs that have a value in a field
//	census.go         counts a queue on all nodes
//	replay.go         reads the history of a topic, or moves a channel in it
//	replay_wire.go    the call for both
//	replicated.go     whether other nodes have all messages of a node that is down
//	backup.go         this node's part of a backup
package inspect

import (
	"log/slog"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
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

	// Origins asks other nodes where dead letters come from.
	Origins *transfer.Origins

	Policies func() policy.Rules

	// PolicyOf is like Policies().For, but quick among many rules.
	PolicyOf func(topic string) policy.Limits

	// Channels returns a topic's channels that this node has or knows of, without ephemeral ones.
	Channels func(topic string) []string

	// Copies returns this node's replicas of journals that may have messages of a topic.
	Copies func(topic string) []peers.Copy

	// HasLedSince reports whether this node has led a replicated journal without a break since a moment.
	HasLedSince func(journal string, moment time.Time) bool

	// CopiesFitFor returns this node's replicas of all journals that could take a replicated topic.
	CopiesFitFor func(topic string) []peers.Copy

	// Roles lists the journals that this node leads, and the others in which it may have a topic.
	Roles func(topic string) []api.JournalRole

	// Created is called after a replay has created a channel.
	Created func(topic string)

	MaxMsgSize int64
	Log        *slog.Logger
}

// Inspector asks the mesh about messages, and gives this node's answers.
type Inspector struct {
	o           Options
	searchCall  peers.Call[roundQuestion, roundAnswer]
	historyCall peers.Call[question, answer]

	// searching is a semaphore that lets only one round of a search read at a time.
	searching chan struct{}

	reader search.Reader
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
	DropCall.Handle(o.Peers, in.dropHere)
	CensusCall.Handle(o.Peers, in.countHere)
	return in
}

// meshName returns a name for a journal that is unique in the mesh. localName reverses it.
func (in *Inspector) meshName(name string) string {
	if durable.IsLocal(name) {
		return name + "@" + in.o.Registry.ID()
	}
	return name
}

// localName strips the "@NODE" suffix that meshName gives to this node's unreplicated journals.
func (in *Inspector) localName(name string) string {
	return strings.TrimSuffix(name, "@"+in.o.Registry.ID())
}
