package intents

import (
	"context"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// TombstoneProducer is Tombstone without its error.
func (l Lookup) TombstoneProducer(topic, node string) { _ = l.Tombstone(topic, node) }

// The rest of this file is for members of protocol 4. They also lack idleCall, so no idle channel is deleted while the
// mesh has one.

// Protocol 4 sends these instead of tellCall to a node whose document it lacks.
var (
	adoptCall = peers.Call[string, peers.None]{Name: "adopt-channel", Question: peers.Text, Answer: peers.Nothing} // "topic channel"
	obeyCall  = peers.Call[string, peers.None]{Name: "obey-intents", Question: peers.Text, Answer: peers.Nothing}  // "topic"
)

// answerProtocol4 handles adoptCall and obeyCall. They carry only names, so this node pulls the change from the caller.
func (in *Intents) answerProtocol4() {
	pullAndApply := func(ctx context.Context, names string) (peers.None, error) {
		if err := in.peers.CatchUp(ctx, peers.Asker(ctx)); err != nil {
			return peers.None{}, err
		}
		topic, channel, _ := strings.Cut(names, " ")
		return peers.None{}, in.applyNews(ctx, news{topic, channel})
	}
	adoptCall.Handle(in.peers, pullAndApply)
	obeyCall.Handle(in.peers, pullAndApply)
}

// askOrUncounted returns a function that asks a member how many messages it dropped from q, or lists it as uncounted.
// It returns no error, which would mark a member of protocol 4, which lacks the call, as hanging.
func (r *receipts) askOrUncounted(q api.QueueName) func(context.Context, peers.Member) (api.Dropped, error) {
	return func(ctx context.Context, m peers.Member) (api.Dropped, error) {
		if d, err := receiptCall.Ask(ctx, r.peers, m.ID, q); err == nil {
			return d, nil
		}
		return api.Dropped{Uncounted: []string{m.Name}}, nil
	}
}
