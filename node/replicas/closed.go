package replicas

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// Only a journal's leader counts its messages. So a replica must speak up while it knows of no
// leader, or its messages would pass for none. That includes a replica of which not even the
// membership can be read, and which therefore has no group.

// closedReplicas holds what a node knows of the replicas that it cannot open.
type closedReplicas struct {
	// checking is set while checkClosed runs, so that there is only one.
	checking atomic.Bool

	// mu guards the fields below.
	mu sync.Mutex

	// unloaded says, by journal id, why a replica's membership cannot be read.
	unloaded map[string]error

	// logs holds, by journal id, the answers at the last check of each replica that is closed or has no leader.
	logs map[string]logs
}

// unknownServer stands for the name of an unloaded replica. By that, other nodes see that the journal
// still exists, and give its topics no new home. A leader sees that its member is gone, and replaces it.
var unknownServer = "/" + strings.Repeat("0", idLength)

// setUnloaded records why a replica's membership cannot be read, or forgets that if err is nil.
func (r *Replicas) setUnloaded(id string, err error) {
	c := &r.closed
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil || seeded.Sometimes(seeded.OverlookClosed, 1) {
		delete(c.unloaded, id)
		return
	}
	if c.unloaded[id] == nil {
		r.o.Log.Error("failed to read a replicated journal, it stays closed", "dir", r.dirOf(id).dir, "err", err)
	}
	if c.unloaded == nil {
		c.unloaded = map[string]error{}
	}
	c.unloaded[id] = err
}

// unloaded returns a state for each replica whose membership cannot be read.
func (r *Replicas) unloaded() (all []state) {
	c := &r.closed
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(c.unloaded)) {
		all = append(all, state{membership: membership{ID: id, Server: unknownServer, Joined: true}, fault: c.unloaded[id].Error()})
	}
	return all
}

// states returns the state of each replica on this node, with or without a group, unless its journal has ended.
func (r *Replicas) states() (all []state) {
	unloaded := r.unloaded() // first, because a replica gets its group before it leaves this list
	for _, g := range r.all() {
		unloaded = slices.DeleteFunc(unloaded, func(s state) bool { return s.ID == g.id })
		if s := g.currentState(); s.Ended == 0 {
			all = append(all, s)
		}
	}
	return append(all, unloaded...)
}

// groupOf returns the group of one of the states or, for an unloaded replica, a stand-in that does not run.
func (r *Replicas) groupOf(s state) *group {
	g := r.group(s.ID)
	if g == nil {
		g = newGroup(r, s.membership)
		g.state.fault = s.fault
	}
	return g
}

// checkClosed tries to load the unloaded replicas again, and asks the other nodes about each journal of which
// this one knows no leader. It does not block.
func (r *Replicas) checkClosed(ctx context.Context) {
	hasLeader := func(s state) bool { return s.member != nil && s.member.Status().Leader != "" }
	c, leaderless := &r.closed, slices.DeleteFunc(r.states(), hasLeader)
	if c.checking.Swap(true) {
		return
	}
	r.runs.Go(func() {
		defer c.checking.Store(false)
		for _, s := range r.unloaded() {
			r.loadAgain(s.ID)
		}
		all := map[string]logs{}
		for _, s := range leaderless {
			all[s.ID] = r.groupOf(s).askForLogs(ctx)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.logs = all
	})
}

func (r *Replicas) loadAgain(id string) {
	r.joining.Lock()
	defer r.joining.Unlock()
	var err error
	if r.group(id) == nil { // otherwise a leader has replaced it
		err = r.loadReplica(r.dirOf(id))
	}
	r.setUnloaded(id, err)
}

func (c *closedReplicas) logsOf(id string) logs {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.logs[id]
}

// Uncounted lists the replicas on this node that may have messages which no leader counts.
func (r *Replicas) Uncounted() (all api.UncountedStores) {
	if r.loadedAt.Load() == nil {
		return api.UncountedStores{{Cause: api.StoreInElection}}
	}
	for _, s := range r.states() {
		switch {
		case s.member != nil:
			all = append(all, r.withoutLeader(s)...)
		case !s.Joined, r.closed.logsOf(s.ID).hasLeader(): // it has never had a log, or the leader counts it
		case s.isUsable(): // it is being opened
			all = append(all, api.UncountedStore{Cause: api.StoreInElection, Journal: s.ID})
		default:
			all = append(all, api.UncountedStore{Cause: api.StoreClosed, Journal: s.ID, Error: s.whyClosed()})
		}
	}
	return all
}

func (s state) whyClosed() string {
	switch {
	case s.SetBack:
		return "it was set back in time"
	case s.Damaged:
		return "it is damaged"
	}
	return s.fault
}

// withoutLeader describes an open replica if it may have messages, and knows of no node that delivers them.
func (r *Replicas) withoutLeader(s state) api.UncountedStores {
	if s.delivering {
		return nil
	}
	st := s.member.Status()
	if st.Leader != "" && st.Leader != s.Server {
		return nil
	}
	store, nodes := api.UncountedStore{Cause: api.StoreNoQuorum, Journal: s.ID}, r.nodes()
	if hasQuorumOn(st, func(node string) bool { return nodes[node].Alive && MayHaveCopy(nodes[node].Note, s.ID) }) {
		store.Cause = api.StoreInElection
	}
	if st.Unapplied && !st.Blank { // those entries may belong to any topic
		return api.UncountedStores{store}
	}
	usage := s.replica.Usage()
	maps.DeleteFunc(usage, func(_ string, u journal.Usage) bool { return u == journal.Usage{} })
	if len(usage) == 0 {
		return nil
	}
	store.Topics = slices.Sorted(maps.Keys(usage))
	return api.UncountedStores{store}
}
