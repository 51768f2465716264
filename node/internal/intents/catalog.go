package intents

import (
	"context"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// committedCall takes a proposal, and is answered with Intents.Committed. It follows a commit that has
// timed out, and must end within the 5 s in which a change is answered.
var committedCall = peers.Call[string, string]{
	Name: "committed", Question: peers.Text, Answer: peers.Text,
	CallOptions: peers.CallOptions{Timeout: 250 * time.Millisecond, SkipSuspects: true},
}

func (in *Intents) answerCommitted(_ context.Context, proposal string) (string, error) {
	return string(in.registry.Intents.Committed([]byte(proposal))), nil
}

// commit commits a create, delete or pause through Raft, gossips its echo, and applies it on this node.
func (in *Intents) commit(ctx context.Context, i registry.Intent) error {
	cmd := in.Local.proposal(i)
	_, err := in.o.Catalog.Apply(ctx, cmd)
	isCreated := err == nil && i.Kind == registry.Create && in.isInForce(i) // a repeat leaves no trace in a catalog
	isKnown := isCreated || in.registry.Intents.Committed(cmd) != nil || in.learnOfCommit(cmd)
	if err != nil && !isKnown {
		return err
	}
	in.registry.Intents.Echo(i)
	in.Local.applyIntentsOf(i.Topic)
	return nil
}

// learnOfCommit reports whether a linked node's catalog has a proposal, and puts it into force here if so.
// A node whose own catalog lags would otherwise be the only one to miss its change.
func (in *Intents) learnOfCommit(proposal []byte) bool {
	answers, _ := committedCall.AskAll(context.Background(), in.peers, in.peers.Near(), string(proposal))
	return slices.ContainsFunc(answers, func(a peers.Answer[string]) bool {
		return in.registry.Intents.EchoCommitted([]byte(a.Value))
	})
}

// notifyOfDelete announces a delete. A node answers only when its catalog is up to date, so the echo is
// of no further use if all members do.
func (in *Intents) notifyOfDelete(audience peers.Members, i registry.Intent) {
	withdrawEcho := in.registry.Intents.EchoOfDelete(i.Topic, i.Channel)
	unreached := in.neighbours.notify(audience, changedQueue{topic: i.Topic})
	if others := len(in.peers.Members()) - 1; unreached == nil && len(audience) == others {
		withdrawEcho()
	}
}

// echoAgain passes a committed delete on to the nodes that have yet to apply it. Its first request may
// have ended before the commit, or its echo may have expired.
func (in *Intents) echoAgain(earlier registry.Intent) {
	if !in.inCatalog(earlier.Topic, earlier.Channel) || !in.registry.Intents.IsDeletePending(earlier) {
		return
	}
	if in.registry.Intents.Echo(earlier) {
		in.notifyOfDelete(in.peers.Others(), earlier)
	}
}
