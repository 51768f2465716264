package replicas

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// spoil changes a bit of a text in the log of a stopped node's replica.
func (h *host) spoil(id, text string) {
	logs, _ := filepath.Glob(filepath.Join(h.dir, replicasDir, id, "*", "log", "log", "*.log"))
	for _, file := range logs {
		content, _ := os.ReadFile(file)
		if at := bytes.Index(content, []byte(text)); at >= 0 {
			content[at] ^= 1
			if err := os.WriteFile(file, content, 0o600); err != nil {
				h.w.t.Fatal(err)
			}
			return
		}
	}
	h.w.t.Fatalf("the log of %s lacks %q", h.node.Name, text)
}

func TestCopiesThatAreDamagedInDifferentPlacesRepairEachOther(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Minute} { // between the first start and the others
		synctest.Test(t, func(t *testing.T) {
			w := newTestMesh(t, 3)
			w.real = newRealGroups()
			all := []*host{w.boot("a"), w.boot("b"), w.boot("c")}
			wait(10 * time.Second)
			id, j := all[0].target()
			var bodies, servers []string
			for i, size := range []int{10, 3 * entriesPage, 10, 10} {
				bodies = append(bodies, fmt.Sprint("message ", i, strings.Repeat("x", size)))
				if err := j.Topic(journal.Name{Topic: "orders"}).Publish([]message.Message{{ID: message.ID(i + 1), Body: bodies[i]}}); err != nil {
					t.Fatal(err)
				}
			}
			wait(2 * time.Second)
			w.endRealGroups()
			for i, h := range all {
				servers = append(servers, h.replicas.group(id).membership().Server)
				h.spoil(id, fmt.Sprint("message ", i))
			}

			w.boot("a")
			wait(pause)
			w.boot("b")
			w.boot("c")
			wait(25 * time.Second)
			for i, h := range all {
				if s := h.replicas.group(id).currentState(); !s.isUsable() || (pause == 0 && s.Server != servers[i]) {
					t.Errorf("after a pause of %v the replica %s has become %+v", pause, servers[i], s)
				}
			}
			w.endRealGroups()
			for _, h := range all {
				if got := h.storedBodies(id); !slices.Equal(got, bodies) {
					t.Errorf("after a pause of %v %s has the messages %.10q", pause, h.node.Name, got)
				}
			}
		})
	}
}

// writeLog returns a closed replica whose log has entries of these sizes.
func writeLog(t *testing.T, sizes ...int) *group {
	r := &Replicas{o: Options{DataPath: t.TempDir(), Log: slog.New(slog.DiscardHandler), Nodes: func() []Node { return nil }}}
	g := newGroup(r, membership{ID: newID(), Server: "a/1"})
	log, err := wal.Open(g.memberDir(), wal.Options{Member: true})
	for i := 0; i < len(sizes) && err == nil; i++ {
		_, err = log.Append(fmt.Append(make([]byte, sizes[i]), "entry ", i+1))
	}
	if err != nil || log.Close() != nil {
		t.Fatal(err)
	}
	return g
}

// removeFiles removes files of a replica's log, so that any further read of them fails.
func removeFiles(t *testing.T, g *group, pattern string) {
	names, _ := filepath.Glob(filepath.Join(g.memberDir(), "log", "log", pattern))
	if len(names) == 0 {
		t.Fatalf("the log has no file %s", pattern)
	}
	for _, name := range names {
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSupplyOpensTheLogOnceAndReadsEachEntryOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := writeLog(t, 10, 3*entriesPage, 10)
		small, large := wal.Gap{First: 1, Last: 1, Term: 1}, wal.Gap{First: 2, Last: 2, Term: 1}
		page := func(gap wal.Gap, offset uint) []byte {
			b, err := g.supply(gap, offset)
			if err != nil {
				t.Fatal(err)
			}
			return b
		}
		page(large, 0)
		wait(entriesTimeout)
		if _, kept := g.supplying.Load(large); kept {
			t.Error("an answer is kept although nobody fetches the rest")
		}
		removeFiles(t, g, "state") // the list of segments
		if !bytes.Contains(page(small, 0), []byte("entry 1")) {
			t.Error("the log was opened again for another gap")
		}
		page(large, 0)
		removeFiles(t, g, "*.log")
		if !bytes.Contains(page(large, 3*entriesPage), []byte("entry 2")) {
			t.Error("the entry was read again for another page")
		}
		if _, kept := g.supplying.Load(large); kept {
			t.Error("an answer is kept after its last page")
		}
	})
}

func TestRepairOpensItsLogOnce(t *testing.T) {
	r := logRepair{group: writeLog(t, 10)}
	defer r.close()
	first, opened := r.try(t.Context()), r.files
	second := r.try(t.Context())
	if log, _ := r.supplier(); !errors.Is(first, wal.ErrNoGap) || !errors.Is(second, wal.ErrNoGap) || r.files != opened || log != opened {
		t.Errorf("got %v and %v with the logs %p, %p and %p, want one log for both tries and for other nodes", first, second, opened, r.files, log)
	}
}

// storedBodies reads the replica of a stopped node, which must be intact.
func (h *host) storedBodies(id string) (bodies []string) {
	err := Inspect(h.dir, h.log(), func(other string, j *journal.Journal) error {
		if j.Verify(); j.Stats().Damaged > 0 {
			return fmt.Errorf("journal %s is damaged", other)
		}
		if other != id {
			return nil
		}
		return j.Topic(journal.Name{Topic: "orders"}).Read(func(m journal.Stored) error {
			bodies = append(bodies, m.Body)
			return nil
		})
	})
	if err != nil {
		h.w.t.Error(err)
	}
	return bodies
}

func TestUnreadableCopyIsReplacedOnlyIfTheOthersCanDoWithoutIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.real = newRealGroups()
		_, b, _ := w.boot("a"), w.boot("b"), w.boot("c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		server := b.replicas.group(id).membership().Server
		b.unreadable.Store(server)
		w.kill("b")
		w.kill("c")
		w.boot("b")
		wait(unreadableTime + 2*retryOpen)
		if b.replicas.group(id).membership().Damaged {
			t.Error("it has given up a vote that the journal needs")
		}
		w.boot("c")
		wait(unreadableTime)
		if s := b.replicas.group(id).currentState(); !s.isUsable() || s.Server == server {
			t.Errorf("got %+v, want a new replica", s)
		}
		w.endRealGroups()
	})
}

func TestAbsentAndSilentMembersHaveTheGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const grace = time.Minute
		id, name := newID(), newID()
		r := New(Options{
			Grace: grace, Log: slog.New(slog.DiscardHandler), Forgotten: func(string) bool { return false },
			Nodes: func() []Node {
				return []Node{{ID: "silent", Name: "silent", Alive: true, Note: "1 " + id + "/" + name}}
			},
			Names: func() map[string]string { return map[string]string{"stopped": "since before this start"} },
		})
		mg := manager{g: newGroup(r, membership{ID: id}), since: raftstore.Times{}}
		for away := time.Duration(0); away < 2*grace; away += tick {
			st := raftstore.MemberStatus{Members: []raftstore.ReplicaStatus{
				{Server: "silent/" + name, Voter: true, Silent: away}, {Server: "stopped/" + name, Voter: true, Silent: away},
			}}
			for _, s := range mg.serverStates(st, r.nodes()) {
				if s.Gone || s.Overdue != (away > grace) {
					t.Fatalf("after %v: %+v", away, s)
				}
			}
			wait(tick)
		}
	})
}

func TestStatusWarnsWhileMessagesWaitForARepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.real = newRealGroups()
		a, b, _ := w.boot("a"), w.boot("b"), w.boot("c")
		wait(10 * time.Second)
		id, j := a.target()
		topic := j.Topic(journal.Name{Topic: "orders"})
		if err := topic.Publish([]message.Message{{ID: 1, Body: "needed"}}); err != nil {
			t.Fatal(err)
		}
		wait(3 * time.Second)
		w.kill("c")
		a.spoil(id, "needed")
		b.spoil(id, "needed")
		warnings := func() string { return fmt.Sprint(a.replicas.group(id).status(a.replicas.nodes()).Warnings) }
		_, _, _, err := topic.ReadFrom(1)
		wait(2 * tick)
		if err == nil || !strings.Contains(warnings(), "the replica on a cannot read some messages") {
			t.Errorf("got %v and the warnings %s", err, warnings())
		}
		w.boot("c")
		testkit.WaitWithin(t, time.Minute, "the warnings end", func() bool { return warnings() == "[]" })
		w.endRealGroups()
	})
}
