package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestReplicatedTopicsAreShown(t *testing.T) {
	copies := []api.JournalCopy{{Node: "n1"}, {Node: "n2"}, {Node: "n3"}}
	node := singleNode(fakeNode{
		"GET /journals": api.Journals{Journals: []api.Journal{
			{ID: "1", Owner: "n1", Role: "follower", Members: copies, Warnings: []string{"seen by a follower"}},
			{ID: "1", Owner: "n1", Leader: "n2", Role: "leader", Members: copies, Warnings: []string{"the replica on n1 does not answer"}},
			{ID: "2", Role: "follower", Members: copies},
			{ID: "2", Role: "follower", Members: copies, Waiting: []api.JournalTopic{{Topic: "orders", Messages: 7}}},
			{ID: "3", Owner: "n3", Leader: "n3", Role: "leader", Members: copies},
		}},
	})
	h := site(t, node, admin.AdminRole)
	text, _ := read(t, h, "/mesh")
	for _, want := range []string{
		"n1 n2 n1, n2, n3 the replica on n1 does not answer", "n3 n3 n1, n2, n3 complete",
		"a removed node nobody orders: at least 7 waiting n1, n2, n3 no node reports",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q:\n%s", want, text)
		}
	}
	if text, _ := read(t, h, "/"); !strings.Contains(text, "no quorum for the topic orders") {
		t.Errorf("no alert:\n%s", text)
	}
}

func TestMemberWithoutNameIsShownByID(t *testing.T) {
	node := singleNode(nil)
	mesh := node["GET /mesh"].(map[string]any)
	mesh["members"] = append(mesh["members"].([]map[string]any), map[string]any{"id": "id-n9", "status": "unknown"})
	h := site(t, node, admin.Viewer)
	for _, path := range []string{"/", "/nodes", "/nodes/id-n9", "/mesh"} {
		if text, _ := read(t, h, path); !strings.Contains(text, "id-n9") {
			t.Errorf("%s does not name it:\n%s", path, text)
		}
	}
}

func TestASilentMemberIsNotSaidToDisagree(t *testing.T) {
	m := admin.MeshView{Mesh: api.Mesh{Members: []api.Member{{Name: "n", Status: "alive", Error: "timeout"}}}}
	if _, text := verdict(&m); !strings.Contains(text, "no answer from n") {
		t.Errorf("got %q", text)
	}
}
