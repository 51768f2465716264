package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestCommandsNameAnUnreadableQueue(t *testing.T) {
	long(t)
	dir, backup := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	n := startNode(t, dir)
	succeed(t, n, "policy", "change", "jobs", "durability=memory") // so that it has a disk queue
	succeed(t, n, "channel", "create", "jobs/c")
	succeed(t, n, "backup", "create", backup)
	post(t, n.nsqd("/pub?topic=jobs"), "x")
	n.stop()
	meta := filepath.Join(dir, "jobs:c.diskqueue.meta.dat")
	if err := errors.Join(os.Rename(meta, meta+".away"), os.Symlink(meta, meta)); err != nil { // not even root can open a loop
		t.Fatal(err)
	}
	n.start()
	post(t, n.nsqd("/pub?topic=other"), "x")
	succeed(t, n, "channel", "lag", "other")
	succeed(t, n, "mesh", "--check")

	wantNamed := func(fails bool, commands ...string) {
		for _, command := range commands {
			status, out, errOut := runTool(t, n, "", strings.Fields(command)...)
			if (status != exitOK) != fails || !strings.Contains(out+errOut, "disk queue of jobs/c") {
				t.Errorf("%s ends with %d:\n%s%s", command, status, out, errOut)
			}
		}
	}
	wantNamed(false, "topic delete jobs --preview", "policy change jobs message-ttl=1s --preview", "topic list", "channel info jobs/c")
	wantNamed(true, "status", "mesh --check --strict", "node risk", "channel lag jobs/c", "backup restore "+backup,
		"policy change jobs durability=fsync", "backup create --wait=0s "+backup+"2")
	if page := get(t, "http://"+n.addr.AdminHTTP+"/topics/jobs"); !strings.Contains(page, "may lack messages") {
		t.Errorf("the topic's page has no warning:\n%s", page)
	}
	if !strings.Contains(get(t, n.nsqd("/metrics")), `nsqmesh_uncounted_stores{cause="unreadable"} 1`) {
		t.Error("no metric shows the queue")
	}

	if err := os.Rename(meta+".away", meta); err != nil {
		t.Fatal(err)
	}
	succeed(t, n, "status", "--wait=1m")
	succeed(t, n, "backup", "create", backup+"2")
}

func TestDrainSucceedsOnlyIfItsNodeWasDrained(t *testing.T) {
	long(t)
	for _, end := range []string{"drained", "stopped", "forgotten"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			nodes := startMesh(t, 2, "--stop-grace=0")
			source := nodes[1]
			consumer := subscribe(t, source, "jobs", "c")
			consumer.Send("RDY 1\n")
			post(t, source.nsqd("/pub?topic=jobs"), "x")
			held := consumer.Message()
			var mesh struct{ Self string }
			runToolJSON(t, source, "", &mesh, "mesh", "info")
			drain := startTool(t, nodes[0], "node", "drain", "--grace=1h", mesh.Self)
			testkit.Wait(t, "the drain", func() bool { return source.drainStatus().State == "waiting" })
			drain.signal(syscall.SIGSTOP) // so that it misses the end
			if end == "drained" {
				consumer.Sendf("FIN %s\n", held.ID)
				source.Await()
			} else {
				source.stop()
			}
			if end == "forgotten" {
				testkit.Wait(t, "a forgotten node", func() bool {
					status, _, _ := runTool(t, nodes[0], "", "mesh", "forget", mesh.Self)
					return status == exitOK
				})
			}
			drain.signal(syscall.SIGCONT)
			if status := drain.wait(); (status == exitOK) != (end == "drained") {
				t.Errorf("the command ends with %d", status)
			}
		})
	}
}
