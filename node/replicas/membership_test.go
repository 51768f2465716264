package replicas

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

func TestDamagedMembershipCostsNoMessagesAndNoOtherCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.real = newRealGroups()
		a, b, _ := w.boot("a"), w.boot("b"), w.boot("c")
		wait(10 * time.Second)
		if err := a.publish(); err != nil {
			t.Fatal(err)
		}
		wait(2 * time.Second)
		id := w.journalOf("a")
		w.kill("c")
		first := b.replicas.dirOf(id).file().Path
		random := a.replicas.group(id).membership().lastMark().Random
		flip := func(b []byte) []byte { return bytes.Replace(b, fmt.Append(nil, random), fmt.Append(nil, random^1), 1) }
		for _, c := range []struct {
			name   string
			change func([]byte) []byte // nil removes it
			faults int
			alone  bool // there is no second file
		}{
			{"flipped", flip, 1, false},
			{"cut", func(b []byte) []byte { return b[:len(b)/2] }, 1, false},
			{"zeroed", func(b []byte) []byte { return make([]byte, len(b)) }, 1, false},
			{"missing", nil, 1, false},
			{"without a checksum", func(b []byte) []byte { return append(b[:bytes.LastIndexByte(b, ',')], '}') }, 0, true},
			{"both missing", nil, 1, true},
		} {
			w.kill("b")
			content, _ := os.ReadFile(first)
			os.Remove(first)
			if c.change != nil {
				os.WriteFile(first, c.change(content), 0o600)
			}
			if c.alone {
				os.Remove(first + ".copy")
			}
			if faults := Verify(nil, b.dir); len(faults) != c.faults {
				t.Errorf("%s: verify finds %v", c.name, faults)
			}
			w.boot("b")
			wait(6 * time.Second)
			if !a.replicas.group(id).currentState().isUsable() || b.replicas.group(id).currentState().isUsable() == (c.name == "both missing") {
				t.Fatalf("%s: a has %+v, and b %+v", c.name, a.replicas.group(id).membership(), b.replicas.group(id).membership())
			}
		}
		w.endRealGroups()
		if got, err := b.storedBodies(id), Recover(b.dir, id, b.log()); len(got) != 1 || err != nil {
			t.Errorf("b has the messages %q, and is recovered with %v", got, err)
		}
	})
}

type diskWithoutSpace struct{ files.OS }

func (diskWithoutSpace) Open(string, int) (files.Handle, error) { return nil, syscall.ENOSPC }

func TestFailedCreationLeavesNoDirectory(t *testing.T) {
	replica := replicaDirOf(diskWithoutSpace{}, t.TempDir(), newID())
	if err := replica.create(membership{}); !files.NoSpace(err) {
		t.Fatalf("create returns %v", err)
	}
	if _, err := os.Stat(replica.dir); !os.IsNotExist(err) {
		t.Errorf("the directory stays: %v", err)
	}
}

func TestRecordOfAnEndSurvivesDamageToItsFile(t *testing.T) {
	id := newID()
	replica := replicaDirOf(new(testdisk.Disk), t.TempDir(), id)
	ended := membership{Format: membershipFormat, ID: id, Server: "a/" + id, Ended: 1}
	if err := errors.Join(replica.create(ended), replica.remove(ended), os.WriteFile(replica.file().Path, []byte("x"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if got, _, err := replica.read("a"); err != nil || got.Ended != ended.Ended {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestStartRemovesOnlyReplicasThatCannotHaveMessages(t *testing.T) {
	for name, c := range map[string]struct {
		endedAgo time.Duration // 0 if the directory has no membership file
		failing  testdisk.Op
		stays    bool
	}{
		"created halfway":  {0, "", false},
		"cannot be listed": {0, testdisk.List, true},
		"cannot be opened": {0, testdisk.Open, true},
		"ended lately":     {rememberEnded - time.Hour, "", true},
		"ended long ago":   {rememberEnded + time.Hour, "", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, id := newTestMesh(t, 3, "a"), newID()
			w.kill("a")
			a := w.nodes["a"]
			replica := a.replicas.dirOf(id)
			err := a.disk.MakeDir(replica.dir)
			if c.endedAgo > 0 {
				err = replica.write(membership{Format: membershipFormat, ID: id, Server: "a/" + id, Ended: time.Now().Add(-c.endedAgo).Unix()})
			}
			if err != nil {
				t.Fatal(err)
			}
			a.disk.Before(func(op testdisk.Op, file string) error {
				if op == c.failing && file != filepath.Base(replicasDir) {
					return testdisk.Err
				}
				return nil
			})
			w.boot("a")
			wait(tick)
			if _, err := os.Stat(replica.dir); (err == nil) != c.stays {
				t.Errorf("%s: Stat returns %v", name, err)
			}
		})
	}
}

func TestNodeDoesNotStartWithoutTheListOfItsReplicas(t *testing.T) {
	disk := new(testdisk.Disk)
	disk.Fail(testdisk.List, "*")
	if err := New(Options{DataPath: t.TempDir(), Disk: disk}).Run(t.Context()); !errors.Is(err, testdisk.Err) {
		t.Errorf("got %v", err)
	}
}

func TestMarkThatIsNotStoredIsNotShown(t *testing.T) {
	disk, s := new(testdisk.Disk), membership{Format: membershipFormat, ID: newID()}
	r := New(Options{DataPath: t.TempDir(), Disk: disk})
	if err := r.dirOf(s.ID).create(s); err != nil {
		t.Fatal(err)
	}
	disk.Fail(testdisk.Sync, "*")
	if got := r.withNewMark(s).Marks; len(got) > 0 {
		t.Errorf("got the marks %v, so the replica would look restored from a backup after its next start", got)
	}
}

func TestFailedRemovalKeepsTheMembershipFile(t *testing.T) {
	for _, ofCopy := range []bool{false, true} {
		id, disk := newID(), new(testdisk.Disk)
		replica, s := replicaDirOf(disk, t.TempDir(), id), membership{Format: membershipFormat, ID: id, Server: "a/" + id}
		failing := filepath.Join(replica.memberDir(s), "log")
		if err := errors.Join(replica.create(s), disk.MakeDir(failing)); err != nil {
			t.Fatal(err)
		}
		if ofCopy {
			failing = replica.file().CopyPath
		}
		disk.Before(func(op testdisk.Op, name string) error {
			if op != testdisk.Remove || name != filepath.Base(failing) {
				return nil
			}
			disk.Mend()
			return testdisk.Err
		})
		err := replica.remove(s)
		if _, damage, readErr := replica.read("a"); err == nil || damage != nil || readErr != nil {
			t.Errorf("%s stays: got %v, and the next start %v and %v", failing, err, damage, readErr)
		}
	}
}
