package node

import (
	"context"
	"errors"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/replicas"
)

// mayHaveCopy reports whether a node may have a replica of a journal, judged by what it announces.
func (o *Options) mayHaveCopy(node, journal string) bool {
	return replicas.MayHaveCopy(o.Registry.NoteOf(node, registry.JournalNote), journal)
}

// owns reports whether a node announces a replicated journal as its own.
func (o *Options) owns(node, journal string) bool {
	return replicas.Owns(o.Registry.NoteOf(node, registry.JournalNote), journal)
}

// ownJournal returns the id of the journal with this many replicas that a node owns, which that node creates if
// necessary. Options.OwnJournal does the work, and is nil outside a mesh.
func (o *Options) ownJournal(ctx context.Context, node string, replicas int) (string, error) {
	if o.OwnJournal == nil {
		return "", errors.New("this node is not in a mesh")
	}
	return o.OwnJournal(ctx, node, replicas)
}

// Homes describes the home of each topic that has one, or that of one topic.
func (n *Node) Homes(topic string) map[string]api.Home { return n.homes.Status(topic) }

// homesChanged wakes the parts that wait for topics to get another home.
func (n *Node) homesChanged(topics []string) {
	n.intents.Missing.Wake(topics...)
	if slices.ContainsFunc(topics, policy.IsReserved) { // the journal that they have left may have to end at once
		n.Replication.Look()
	}
}

// homeOf returns the home in the policy of a queue. p may be nil.
func homeOf(p *policy.Limits) policy.Home {
	if p == nil {
		return policy.Home{}
	}
	return p.Home
}

// epochBoard is the registry as a fence.Board.
type epochBoard struct{ registry *registry.Registry }

// Announce gossips the producers' epochs that this node knows, so that the next leader of a topic's
// home also refuses the commands of earlier epochs.
func (b epochBoard) Announce(note []byte) { b.registry.SetNote(registry.EpochNote, note) }

func (b epochBoard) Version() uint64 { return b.registry.NoteVersion(registry.EpochNote) }

func (b epochBoard) Notes() map[string]string {
	all := map[string]string{}
	for _, n := range b.registry.Notes(registry.EpochNote) {
		all[n.Owner] = n.Text
	}
	return all
}
