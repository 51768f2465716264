package integration

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/backup"
)

// addSidecar starts a sidecar, and returns its index.
func (m *mesh) addSidecar(name string) int {
	m.nodes = append(m.nodes, servertest.Start(m.t, func(o *server.Options) {
		o.Sidecar, o.NodeName, o.GossipSeeds = true, name, []string{m.nodes[0].Gossip}
	}))
	testkit.Wait(m.t, "the sidecar among the members", func() bool {
		return slices.ContainsFunc(m.state().Members, func(one backup.Member) bool { return one.Name == name && one.Alive })
	})
	return len(m.nodes) - 1
}

func TestBackupReadsSidecarsThatAreUpAndNamesTheOthers(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 1)
	m.create("orders", `{"durability":"disk"}`, "c")
	for _, name := range []string{"up", "down"} {
		m.post(m.addSidecar(name), "/pub?topic=orders", name)
	}
	m.nodes[m.addSidecar("empty")].Stop()
	m.nodes[2].Stop()
	file := m.awaitPlaces("orders:c up")
	_, catalog := contents(t, file)
	if !slices.Contains(catalog.MissedSidecars, "down") || slices.Contains(catalog.MissedSidecars, "up") || catalog.Gaps != nil {
		t.Errorf("got %+v", catalog)
	}
	if _, err := (meddler{mesh: m}).plan(file, topics{"orders": "orders"}); !errors.Is(err, backup.ErrNotEmpty) {
		t.Errorf("a restore over the messages of a sidecar: %v", err)
	}
	done, err := meddler{mesh: m}.run(t.Context(), file, topics{"orders": "again"})
	if err != nil || done.Nodes != 1 || !strings.Contains(strings.Join(done.Notes, ";"), "of their own: down") {
		t.Fatalf("got %+v, %v", done, err)
	}
	m.nodes[1].Stop()
	m.expect("again", "c", "up")
}
