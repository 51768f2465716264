package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/handback"
)

func wantHandBack(t *testing.T, dir string, wantStatus int, want string, more ...string) {
	t.Helper()
	status, out, errOut := nsqmesh(append([]string{"journal", "hand-back", "--data-path=" + dir}, more...)...)
	if status != wantStatus || !strings.Contains(out+errOut, want) {
		t.Fatalf("got status %d and %q, want %d and %q", status, out+errOut, wantStatus, want)
	}
}

func TestNodeDeliversEachMessageOnceAfterAHandBack(t *testing.T) {
	var dir string
	var log testkit.Log
	node := servertest.Start(t, func(o *server.Options) {
		dir, o.Log, o.MaxMsgSize = o.DataPath, slog.New(slog.NewTextHandler(&log, nil)), 2<<20
	})
	o := operator{T: t, nodes: []*servertest.Node{node}}
	o.setPolicy("orders", "durability=fsync key=topic")
	o.run("channel", "create", "orders", "a", "b")
	o.publish(0, "orders", "order", 3)
	o.post(0, "/pub?topic=orders", strings.Repeat("x", handback.StockMaxMsgSize+1))
	wantHandBack(t, t.TempDir(), 1, "is not the data directory")
	wantHandBack(t, dir, 1, "a running node uses")
	node.Stop()
	if lines := strings.Split(strings.TrimSpace(log.String()), "\n"); !strings.Contains(lines[len(lines)-1], "journal hand-back --data-path=") {
		t.Errorf("the last line of the log is %s", lines[len(lines)-1])
	}
	wantHandBack(t, dir, 0, "this moves 8 messages", "--preview")

	// A run that is killed before it retires the journal leaves the messages in both places.
	kept := t.TempDir()
	if err := os.CopyFS(kept, os.DirFS(filepath.Join(dir, "journal"))); err != nil {
		t.Fatal(err)
	}
	wantHandBack(t, dir, 0, "--max-msg-size=1048577")
	if err := os.CopyFS(filepath.Join(dir, "journal"), os.DirFS(kept)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, handback.MarkFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	node.Restart()
	o.publish(0, "orders", "later", 1)
	o.await(0, `(?m)^10 waiting`, "status")
	node.Crash()
	wantHandBack(t, dir, 0, "from the journals to disk queues")
	node.Restart()
	o.await(0, `(?m)^10 waiting`, "status")
}

func TestReplicasAreHandedBackOnlyByName(t *testing.T) {
	var dirs []string
	nodes := servertest.StartMesh(t, 3, func(o *server.Options) { dirs = append(dirs, o.DataPath) })
	o := operator{T: t, nodes: nodes}
	o.setPolicy("orders", "replicas=3")
	o.publish(0, "orders", "order", 3)
	o.await(0, "OK", "journal", "status")
	for _, node := range nodes {
		node.Stop()
	}
	wantHandBack(t, dirs[0], 1, "keeps 3 messages")
	wantHandBack(t, dirs[0], 1, "no replica of that journal", "0123")
	wantHandBack(t, dirs[0], 0, "moved 3 messages", "replicas")
	wantHandBack(t, dirs[0], 0, "moved 0 messages", "replicas")
}
