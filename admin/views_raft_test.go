package admin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestRaftProblem(t *testing.T) {
	server := func(name string, voter, alive bool) api.RaftServer {
		return api.RaftServer{ID: "id-" + name, Name: name, Voter: voter, Alive: alive}
	}
	group := func(change func(*api.Raft)) *api.Raft {
		r := &api.Raft{Authority: true, ClusterID: "g", Leader: "n1", LastLeader: "n1", Quorum: true, Voters: 3, VotersAlive: 3,
			Servers: []api.RaftServer{server("n1", true, true), server("n2", true, true), server("n3", true, true), server("n4", false, false)}}
		change(r)
		return r
	}
	for name, test := range map[string]struct {
		raft  *api.Raft
		says  []string // empty if there is no problem
		grave bool
	}{
		"no authority":            {nil, nil, false},
		"switched off":            {group(func(r *api.Raft) { r.Authority, r.Quorum = false, false }), nil, false},
		"all is well":             {group(func(*api.Raft) {}), nil, false},
		"a spare that is away":    {group(func(r *api.Raft) { r.Servers[3].Alive = false }), nil, false},
		"a voter that is away":    {group(func(r *api.Raft) { r.VotersAlive = 2; r.Servers[2].Alive = false }), []string{"2 of 3 voters are alive; seen: n1, n2; not seen: n3"}, false},
		"too few voters":          {group(func(r *api.Raft) { r.VotersWanted = 5 }), []string{"3 of 5 voters"}, false},
		"one without a name":      {group(func(r *api.Raft) { r.VotersAlive = 2; r.Servers[2] = server("", true, false) }), []string{"not seen: id-"}, false},
		"a majority that is away": {group(func(r *api.Raft) { *r = withoutQuorum(*r) }), []string{"no quorum", "the last leader was n1 (no leader for 12s)", "1 of 3", "seen: n3; not seen: n1, n2"}, true},
		"one that cannot write": {group(func(r *api.Raft) {
			r.VotersAlive, r.Servers[2].Alive, r.Servers[2].CannotWrite = 2, false, true
		}), []string{"2 of 3", "not seen: none; unable to write to the disk: n3"}, false},
		"all that are away": {group(func(r *api.Raft) {
			*r = withoutQuorum(*r)
			r.VotersAlive = 0
			r.Servers[2].Alive = false
			r.LastLeader = ""
		}), []string{"no leader is known", "seen: none; not seen: n1, n2, n3"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			text, grave := RaftProblem(test.raft)
			if grave != test.grave || (text == "") != (test.says == nil) {
				t.Errorf("%q, grave %v", text, grave)
			}
			for _, want := range test.says {
				if !strings.Contains(text, want) {
					t.Errorf("%q does not say %q", text, want)
				}
			}
		})
	}
}

// withoutQuorum returns r with only its third voter alive.
func withoutQuorum(r api.Raft) api.Raft {
	r.Leader, r.LeaderlessMs, r.Quorum, r.VotersAlive = "", 12_000, false, 1
	r.Servers[0].Alive, r.Servers[1].Alive = false, false
	return r
}

func TestActionsReportMissingQuorum(t *testing.T) {
	f := newFakeFleet(2, fakeStats(2))
	f.lost = true
	a := f.patientAdmin()
	for _, act := range []Action{
		{Kind: CreateTopic, Topic: "new"}, {Kind: CreateTopic, Topic: "new", Nodes: []string{"n2"}}, {Kind: CreateChannel, Topic: "topic-0001", Channel: "new"},
		{Kind: DeleteTopic, Topic: "topic-0001"}, {Kind: DeleteChannel, Topic: "topic-0001", Channel: "metrics"},
	} {
		r, err := a.Do(asUser(t, AdminRole), act)
		if err != nil || r.OK || len(r.Nodes) != 1 || !strings.Contains(r.Nodes[0].Text, "NO_QUORUM") {
			t.Errorf("%+v: %+v, %v", act, r, err)
		}
	}
	if posts := f.nodes[1].posts; len(posts) > 0 {
		t.Errorf("a node received an action that the catalog rejected: %v", posts)
	}
}

func TestDrainWarnsIfItTakesTheLastVoter(t *testing.T) {
	voter := api.RaftServer{Node: "id-n2", Voter: true, Alive: true}
	group := func(servers ...api.RaftServer) *api.Raft {
		return &api.Raft{Authority: true, Voters: 1, Servers: servers}
	}
	for name, c := range map[string]struct {
		raft  *api.Raft
		warns bool
	}{
		"no spare":           {group(voter), true},
		"a dead spare":       {group(voter, api.RaftServer{Node: "id-n3"}), true},
		"a live spare":       {group(voter, api.RaftServer{Node: "id-n3", Alive: true}), false},
		"another node votes": {group(api.RaftServer{Node: "id-n3", Voter: true}), false},
		"no voter is known":  {&api.Raft{Authority: true}, false},
		"switched off":       {&api.Raft{Voters: 1, Servers: []api.RaftServer{voter}}, false},
	} {
		f := replicatedFleet() // its replicas add another warning
		f.raft = c.raft
		r, err := f.patientAdmin().Preview(asUser(t, AdminRole), Action{Kind: DrainNode, Nodes: []string{"n2"}})
		if err != nil || strings.Contains(fmt.Sprint(r.Plan.Warnings()), "n2 is the only voter") != c.warns {
			t.Errorf("%s: got %+v, %v", name, r, err)
		}
	}
}
