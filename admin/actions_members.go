package admin

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// producersTTL is how long the actions of an nsqmesh apply share a list of producers.
const producersTTL = time.Second

// memberResolver finds the members for one action after another. The list of producers names every topic of
// every node, so later actions reuse it, and look up only which nodes have their own topic.
type memberResolver struct {
	*Admin

	// listed is the last complete list of producers, which is reused for producersTTL after listedAt.
	listed []api.Producer

	listedAt time.Time
}

// membersOf returns the members with what an action needs to know of them.
func (r *memberResolver) membersOf(ctx context.Context, act *Action) (memberList, error) {
	if actions[act.Kind].about == ofPattern && len(act.Nodes) == 0 { // this node alone does it
		all, _, err := r.membersWith(ctx, func(context.Context) ([]api.Producer, error) { return nil, nil })
		if err != nil || slices.Contains(all, all.self()) { // without gossip, it is only among the producers
			return all, err
		}
	}
	if !r.InNode() {
		return r.membersFor(ctx, act.Topic)
	}
	all, _, err := r.membersWith(ctx, func(ctx context.Context) (_ []api.Producer, err error) {
		if producers, ok := r.reuseFor(ctx, act.Topic); ok {
			return producers, nil
		}
		r.listed, err = r.producers(ctx)
		r.listedAt = time.Now()
		return r.listed, err
	})
	return all, err
}

// reuseFor returns the cached producers, each with only the given topic if a fresh lookup says that
// it has it. ok is false if the cache is too old or disagrees with that lookup; the caller must
// then fetch the whole list.
func (r *memberResolver) reuseFor(ctx context.Context, topic string) (all []api.Producer, ok bool) {
	if time.Since(r.listedAt) > producersTTL {
		return nil, false
	}
	var found api.Lookup
	if topic != "" {
		err := r.own.lookupd.get(ctx, "/lookup"+Query("topic", topic, "for", "inspect"), &found)
		if err != nil && !hasStatus(err, http.StatusNotFound) {
			return nil, false
		}
	}
	unlisted := len(found.Producers)
	for _, p := range r.listed {
		isSame := func(o api.Producer) bool { return o.BroadcastAddress == p.BroadcastAddress && o.TCPPort == p.TCPPort }
		switch {
		case slices.ContainsFunc(found.Producers, isSame):
			p.Topics, p.Tombstones = []string{topic}, nil
			unlisted--
		case slices.Contains(p.Topics, topic): // a tombstone may hide it from the lookup
			return nil, false
		default:
			p.Topics, p.Tombstones = nil, nil
		}
		all = append(all, p)
	}
	return all, unlisted == 0
}
