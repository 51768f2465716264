package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestMeshPageShowsCatalog(t *testing.T) {
	group := func(change func(*api.Raft)) *api.Raft {
		r := &api.Raft{
			Authority: true, Candidate: true, Role: "leader", ClusterID: "g1", Leader: "n1", LastLeader: "n1", Quorum: true, Voters: 3, VotersAlive: 3,
			CommitIndex: 90, AppliedIndex: 85, SnapshotAgeMs: 120_000, Servers: []api.RaftServer{
				{ID: "s1", Node: "id-n1", Name: "n1", Voter: true, Leader: true, Alive: true}, {ID: "s2", Node: "id-n2", Name: "n2", Voter: true, Alive: true},
				{ID: "s3", Node: "id-n3", Name: "n3", Voter: true, Alive: true},
			},
		}
		change(r)
		return r
	}
	for name, test := range map[string]struct {
		raft         *api.Raft
		shows, hides []string
	}{
		"none": {nil, []string{"Raft is off", "--raft-bootstrap-expect"}, []string{"Last snapshot", `role="alert"`}},
		"candidates that wait": {&api.Raft{Candidate: true, Role: "none", SnapshotAgeMs: -1, LastContactMs: -1}, []string{"Waiting for enough candidates", "n1 no group yet"},
			[]string{"Quorum", `role="alert"`}},
		"a healthy group": {group(func(*api.Raft) {}), []string{"n1 leads, and all 3 voters are alive.", "Quorum yes", "Voters 3 of 3 alive", "Group g1",
			"Index 85, this node has applied 85", "n1 leader n1 85 0", "2 min ago", "n2 voter no member of the mesh runs this server"}, []string{`role="alert"`}},
		"a voter that is away": {group(func(r *api.Raft) { r.VotersAlive = 2; r.Servers[2].Alive = false }),
			[]string{"n1 leads, and 2 of 3 voters are alive; seen: n1, n2; not seen: n3."}, []string{`role="alert"`}},
		"a quorum that is lost": {group(func(r *api.Raft) {
			r.Leader, r.LeaderlessMs, r.Quorum, r.VotersAlive = "", 12_000, false, 1
			r.Servers[1].Alive, r.Servers[2].Alive = false, false
		}), []string{"The mesh has no quorum: the last leader was n1 (no leader for 12s); 1 of 3 voters are alive; seen: n1; not seen: n2, n3.",
			"fail with NO_QUORUM", "Leader none for 12 s, the last was n1", "Quorum no", `role="alert"`}, nil},
		"switched off": {group(func(r *api.Raft) { r.Authority = false }), []string{"Turned off by a command"}, []string{`role="alert"`}},
	} {
		t.Run(name, func(t *testing.T) {
			node := singleNode(fakeNode{"GET /raft": test.raft})
			node["GET /mesh"].(map[string]any)["raft"] = test.raft
			h := site(t, node, admin.Viewer)
			text, page := read(t, h, "/mesh")
			for _, want := range test.shows {
				if !strings.Contains(text, want) && !strings.Contains(page, want) {
					t.Errorf("lacks %q:\n%s", want, text)
				}
			}
			for _, not := range test.hides {
				if strings.Contains(page, not) {
					t.Errorf("shows %q", not)
				}
			}
		})
	}
}

func TestOverviewWarnsOfALostQuorum(t *testing.T) {
	node := singleNode(nil)
	node["GET /mesh"].(map[string]any)["raft"] = api.Raft{Authority: true, ClusterID: "g1", LastLeader: "n1", Voters: 3, VotersAlive: 1}
	text, _ := read(t, site(t, node, admin.Viewer), "/")
	if !strings.Contains(text, "Catalog no quorum: the last leader was n1") {
		t.Errorf("no alert: %s", text)
	}
}
