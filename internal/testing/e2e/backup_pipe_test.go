package e2e

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func reportsBackupAge(t *testing.T, node *process) bool {
	t.Helper()
	answer, err := http.Get(node.nsqd("/metrics"))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return strings.Contains(string(text), "\nnsqmesh_backup_age_seconds ")
}

func TestBackupThroughAPipeCountsOnceItIsStored(t *testing.T) {
	t.Parallel()
	nodes, fresh, file := startMesh(t, 2), startNode(t, t.TempDir()), filepath.Join(t.TempDir(), "stored")
	post(t, nodes[0].lookupd("/policy/change?pattern=orders"), `{"durability":"fsync"}`)
	want := postBodies(t, nodes[0], "orders", "order", 3)

	status, _, errOut := runTool(t, nodes[0], "", "backup", "--pipe=cat >/dev/null; exit 7")
	if status != exitFault || !strings.Contains(errOut, "exit status 7") || reportsBackupAge(t, nodes[0]) {
		t.Fatalf("a backup that was not stored counts: exit status %d: %s", status, errOut)
	}
	if status, _, errOut := runTool(t, nodes[0], "", "backup", "--pipe=cat >"+file); status != exitOK {
		t.Fatal(errOut)
	}
	nodes[0].Kill()
	nodes[1].Kill()
	nodes[1].start()
	if !reportsBackupAge(t, nodes[1]) {
		t.Error("the remaining node has forgotten the backup")
	}

	stored, _ := os.ReadFile(file)
	if _, _, errOut := runTool(t, fresh, string(stored[:len(stored)-1]), "backup", "restore", "-"); !strings.Contains(errOut, "cut off") {
		t.Errorf("a pipe that ends early: %s", errOut)
	}
	if status, _, errOut := runTool(t, fresh, string(stored), "backup", "restore", "-"); status != exitOK {
		t.Fatal(errOut)
	}
	if got := takeAll(t, fresh, "orders", 3); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
