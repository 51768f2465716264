package main

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
)

func TestIncompleteBackupIsSavedAndPassesForNoCompleteOne(t *testing.T) {
	t.Parallel()
	names := []string{"here", "away"}
	nodes := servertest.StartMesh(t, 2, func(o *server.Options) { o.NodeName, names = names[0], names[1:] })
	o, dir := operator{T: t, nodes: nodes}, t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	verifies := func(name string, status int, want string) {
		t.Helper()
		if got, out, errOut := nsqmesh("backup", "verify", in(name)); got != status || !bytes.Contains([]byte(out), []byte(want)) {
			t.Errorf("verify %s: got status %d and %q, want %d and %q", name, got, out+errOut, status, want)
		}
	}
	create := func(status int, want string, args ...string) {
		t.Helper()
		o.says(status, want, append([]string{"backup", "create", "--wait=0s"}, args...)...)
	}
	o.setPolicy("orders", "durability=fsync")
	o.publish(0, "orders", "order", 3)
	o.publish(1, "orders", "other", 2)
	nodes[1].Stop()
	o.await(0, "stopped", "node", "list")

	create(1, "away is down", in("new"))
	verifies("new", 0, "INCOMPLETE, but can be read: 3 messages")
	o.says(1, "away is down", "backup", "restore", in("new"), "--topic=orders", "--as=copy")
	create(0, "INCOMPLETE: away is down", in("partial"), "--partial")
	verifies("partial", 1, "INCOMPLETE: away is down")
	create(1, "exists", in("partial"))
	if runtime.GOOS != "windows" {
		create(1, "no later step", "--pipe=cat >"+in("piped")+" && touch "+in("rotated"))
		verifies("piped", 0, "INCOMPLETE: away is down")
		if _, err := os.Stat(in("rotated")); err == nil {
			t.Error("the command of --pipe went on after an incomplete backup")
		}
	}
	answer, err := http.Get("http://" + nodes[0].HTTP + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); bytes.Contains(text, []byte("\nnsqmesh_backup_age_seconds ")) {
		t.Error("an incomplete backup counts as the last good one")
	}

	nodes[1].Restart()
	o.run("backup", "create", in("new")) // a failed attempt does not block its name, and is kept
	verifies("new", 0, "is intact: 5 messages")
	verifies("new.incomplete", 0, "3 messages")

	o.publish(0, "orders", "later", 1)
	nodes[1].Stop()
	o.await(0, "stopped", "node", "list")
	create(1, "is not replaced", in("new"), "--overwrite", "--partial")
	create(1, "is not replaced", in("new"), "--overwrite")
	verifies("new", 0, "is intact: 5 messages")
	verifies("new.incomplete", 0, "4 messages")

	nodes[1].Restart()
	o.run("backup", "create", in("new"), "--overwrite")
	if _, err := os.Stat(in("new.incomplete")); err == nil {
		t.Error("an outdated incomplete backup stays")
	}
}
