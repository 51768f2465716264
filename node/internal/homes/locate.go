package homes

import (
	"context"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A reader must neither create a topic nor have a home elected for it, so it cannot use Await.

var (
	errNoHomeYet = fmt.Errorf("%w: the mesh has yet to choose the topic's home", queue.ErrNoQuorum)
	errNoWitness = fmt.Errorf("%w: too few nodes answer to tell whether the topic exists", queue.ErrNoQuorum)
)

// Locate returns the home of a topic that needs one, or none if nothing was ever published to it. If this node knows of no
// home, it asks the voters, since gossip may lag behind the first publish. Its error is a queue.ErrNoQuorum.
func (h *Homes) Locate(ctx context.Context, topic string) (policy.Home, error) {
	if at := h.recordOf(topic).at; !at.isZero() {
		return at.home(), nil
	}
	members := h.o.Peers.Members()
	e := electorateOf(topic, members)
	// A home that the policy names is chosen even without a majority, so only its own nodes may know of it.
	named := h.nodesOf(h.pinned(h.o.PolicyOf(topic), members), members)
	asked := e
	asked.voters = slices.Concat(e.voters, named)
	replies := h.poll(ctx, topic, asked)
	hasReplied := func(m peers.Member) bool {
		return slices.ContainsFunc(replies, func(a peers.Answer[voteReply]) bool { return a.From.ID == m.ID })
	}
	switch at := h.recordOf(topic).at; {
	case !at.isZero():
		return at.home(), nil
	case !e.isQuorum(e.voters.Where(hasReplied)), 2*len(named.Where(hasReplied)) <= len(named) && len(named) > 0:
		return policy.Home{}, errNoWitness
	case slices.ContainsFunc(replies, func(a peers.Answer[voteReply]) bool { return a.Value.Messages > 0 }):
		return policy.Home{}, errNoHomeYet // the messages are older than the policy
	}
	return policy.Home{}, nil
}

// IsEmptyHere reports whether this node leads the home of a topic, and certainly has nothing of it, as after a delete.
func (h *Homes) IsEmptyHere(topic string) bool {
	r := h.recordOf(topic)
	if !h.leads(r.at) {
		return false
	}
	part, err := h.o.Journals.Part(r.at.journal(), topic)
	return err == nil && part.IsAbsent() && h.recordOf(topic) == r // a handover empties the old home, too
}
