package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// RaftProblem describes a fault of the catalog group; grave means that it has no quorum. Text is empty if all is well.
func RaftProblem(r *api.Raft) (text string, grave bool) {
	catalogInUse := r != nil && r.Authority
	if !catalogInUse || (r.Quorum && r.VotersAlive >= max(r.Voters, r.VotersWanted)) {
		return "", false
	}
	var seen, missed, unwritable []string
	for _, s := range r.Servers {
		switch {
		case !s.Voter:
		case s.Alive:
			seen = append(seen, s.Name)
		case s.CannotWrite:
			unwritable = append(unwritable, s.Name)
		default:
			missed = append(missed, cmp.Or(s.Name, s.ID))
		}
	}
	voters := fmt.Sprintf("%d of %d voters are alive; seen: %s; not seen: %s", r.VotersAlive, max(r.Voters, r.VotersWanted),
		cmp.Or(strings.Join(seen, ", "), "none"), cmp.Or(strings.Join(missed, ", "), "none"))
	if len(unwritable) > 0 {
		voters += "; unable to write to the disk: " + strings.Join(unwritable, ", ")
	}
	if r.Quorum {
		return voters, false
	}
	leader := "no leader is known"
	switch {
	case r.Leader != "":
		leader = "the leader was " + r.Leader
	case r.LastLeader != "":
		leader = fmt.Sprintf("the last leader was %s (no leader for %v)", r.LastLeader, (time.Duration(r.LeaderlessMs) * time.Millisecond).Round(time.Second))
	}
	return "no quorum: " + leader + "; " + voters, true
}

// raftNodes fetches each member's view of the catalog group from its lookup API.
func (a *Admin) raftNodes(ctx context.Context, s *MeshState, r *api.Raft) []RaftNode {
	asked := slices.DeleteFunc(s.members.withoutStock(), func(m *member) bool { return !m.reachable() && roleOf(r, m.ID) == "" })
	nodes := []RaftNode{}
	for _, one := range ask(asked, func(m *member) (*api.Raft, error) {
		if !m.Self && m.lookupAddress == "" {
			return nil, errors.New("has no lookup API (--lookup-http-address), so its state is unknown")
		}
		return fetch[api.Raft](ctx, a, m, a.lookupd(m), "/raft")
	}) {
		if st := one.value; one.err == nil {
			nodes = append(nodes, RaftNode{
				Node: one.member.Name, Role: st.Role, Leader: st.Leader, Term: st.Term, CommitIndex: st.CommitIndex,
				AppliedIndex: st.AppliedIndex, LastContactMs: st.LastContactMs, Snapshots: st.Snapshots, SnapshotAgeMs: st.SnapshotAgeMs,
			})
		} else {
			nodes = append(nodes, RaftNode{Node: one.member.Name, Role: cmp.Or(roleOf(r, one.member.ID), "follower"), LastContactMs: -1, SnapshotAgeMs: -1, Error: one.err.Error()})
		}
	}
	for _, one := range r.Servers {
		if !slices.ContainsFunc(asked, func(m *member) bool { return m.ID == one.Node }) {
			nodes = append(nodes, RaftNode{Node: cmp.Or(one.Name, one.ID), Role: one.Role(), Error: "no member of the mesh runs this server"})
		}
	}
	return nodes
}

// roleOf returns the role in the catalog group of the node with an id, or "" if it is not in the
// group.
func roleOf(r *api.Raft, node string) string {
	for _, s := range r.Servers {
		if s.Node == node && node != "" {
			return s.Role()
		}
	}
	return ""
}

// isLastServer reports whether the node with an id is the only voter of the catalog group, and no spare is alive.
func isLastServer(r *api.Raft, node string) bool {
	if r == nil || !r.Authority || r.Voters != 1 {
		return false
	}
	return !slices.ContainsFunc(r.Servers, func(s api.RaftServer) bool { return s.Node != node && (s.Voter || s.Alive) })
}
