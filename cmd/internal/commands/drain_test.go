package commands

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestDrainSucceedsOnlyIfItsNodeIsKnownToBeEmpty(t *testing.T) {
	listed := func(id, status string) api.Mesh { return api.Mesh{Members: []api.Member{{ID: id, Status: status}}} }
	forgotten := listed("other", "alive")
	for name, c := range map[string]struct {
		last, mesh any
		logged     admin.Kind
		succeeds   bool
	}{
		"drained":               {api.Drain{State: "drained"}, nil, "", true},
		"drained, and stays":    {api.Drain{State: "drained", Stay: true}, nil, "", true},
		"left between polls":    {nil, forgotten, admin.Drained, true},
		"failed":                {api.Drain{State: "failed"}, forgotten, "", false},
		"cancelled":             {api.Drain{State: "serving"}, forgotten, "", false},
		"killed":                {nil, listed("id", "dead"), "", false},
		"stopped":               {nil, listed("id", "left"), "", false},
		"killed, and forgotten": {nil, forgotten, admin.ForgetNode, false},
		"the mesh is gone too":  {nil, nil, "", false},
	} {
		log := admin.Audit{Entries: []admin.AuditEntry{{Action: admin.Action{Kind: c.logged, Nodes: []string{"a"}}, Result: took(0)}}}
		m := startMesh(t, map[string][]any{"drain": {api.Drain{State: "moving", Stay: true}, c.last, nil}, "mesh": {c.mesh}, "audit": {log}})
		m.onVirtualTime(t, func(t *testing.T, mesh *cluster.Cluster) {
			node := cluster.Member{ID: "id", Name: "a", HTTP: m.Listener.Addr().String()}
			if _, err := new(drainTool).watch(t.Context(), mesh, node, new(drainReport), cli.NewConsole(silent)); (err == nil) != c.succeeds {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}

func TestDrainTakesNoSilenceForAStop(t *testing.T) {
	moving, silence := api.Drain{State: "moving"}, make([]any, int(stallTimeout/drainPollInterval)*2/3)
	for name, c := range map[string]struct {
		answers      []any
		status, want string
	}{
		"stalls twice":         {slices.Concat(silence, []any{moving}, silence, []any{api.Drain{State: "drained", Stay: true}}), "dead", "<nil>"},
		"stays silent":         {[]any{moving, nil}, "suspect", "does not answer"},
		"is empty, and stalls": {[]any{api.Drain{State: "drained"}, nil}, "alive", "does not answer"},
		"says goodbye":         {[]any{moving, nil}, "left", "stopped before it was empty"},
	} {
		m := startMesh(t, map[string][]any{"drain": c.answers, "mesh": {api.Mesh{Members: []api.Member{{ID: "id", Status: c.status}}}}})
		m.onVirtualTime(t, func(t *testing.T, mesh *cluster.Cluster) {
			node := cluster.Member{ID: "id", Name: "a", HTTP: m.Listener.Addr().String()}
			if _, err := new(drainTool).watch(t.Context(), mesh, node, new(drainReport), cli.NewConsole(silent)); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("a node that %s: got %v, want %s", name, err, c.want)
			}
		})
	}
}

func TestDrainTakesAClosedPortForAStop(t *testing.T) {
	m, stopped := startMesh(t, map[string][]any{"mesh": {api.Mesh{Members: []api.Member{{ID: "id", Status: "dead"}}}}}), startMesh(t, nil)
	flags := cluster.NewFlags()
	flags.Lookupds = []string{m.URL}
	mesh, err := flags.Open(silent)
	succeed(t, err)
	node := cluster.Member{ID: "id", Name: "a", HTTP: stopped.Listener.Addr().String()}
	stopped.Close()
	if _, err := new(drainTool).watch(t.Context(), mesh, node, new(drainReport), cli.NewConsole(silent)); !strings.Contains(fmt.Sprint(err), "a stopped before") {
		t.Errorf("got %v", err)
	}
}

func TestDrainThatIsNotSeenToEndFails(t *testing.T) {
	for name, answer := range map[string]any{"interrupted": api.Drain{State: "moving"}, "no member has gone": nil} {
		m := startMesh(t, map[string][]any{"drain": {answer}, "mesh": {api.Mesh{Members: []api.Member{{ID: "other"}}}}})
		m.onVirtualTime(t, func(t *testing.T, mesh *cluster.Cluster) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			node := cluster.Member{HTTP: m.Listener.Addr().String()}
			if _, err := new(drainTool).watch(ctx, mesh, node, new(drainReport), cli.NewConsole(silent)); err == nil {
				t.Errorf("%s: the drain has succeeded", name)
			}
		})
	}
}

func TestDrainEndsWithTheVerdictOfItsNode(t *testing.T) {
	for flag, succeeds := range map[string]bool{"--stay": false, "--detach": true, "--preview": true} {
		m := startMesh(t, map[string][]any{"drain": {api.Drain{State: "failed"}, nil}, "preview": {took(0)}, "info": {struct{}{}}, "stats": {api.Stats{}}})
		start(t, Drain(), silent, m.Listener.Addr().String(), flag, m.flag()).wantSuccess(t, succeeds)
		m.Close()
		if began := len(m.answers["drain"]) == 1; began == (flag == "--preview") {
			t.Errorf("with %s, the drain has begun: %v", flag, began)
		}
	}
}
