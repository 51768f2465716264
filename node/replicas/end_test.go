package replicas

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

// endAlone leaves a node's disk as after a crash between the record of a journal's end and its announcement.
func (w *testMesh) endAlone(name, id string) {
	w.kill(name)
	if err := w.nodes[name].replicas.group(id).recordEnd(); err != nil {
		w.t.Fatal(err)
	}
}

// holders returns the live nodes that have a replica of a journal.
func (w *testMesh) holders(id string) (all []string) {
	for _, n := range w.list() {
		if server, _ := n.replicaOf(id); server != "" && n.Alive {
			all = append(all, n.Name)
		}
	}
	slices.Sort(all)
	return all
}

func (w *testMesh) wantHolders(id string, want ...string) {
	w.t.Helper()
	if got := w.holders(id); !slices.Equal(got, want) {
		w.t.Errorf("%v have a replica, want %v", got, want)
	}
}

func TestFormerLeaderDoesNotEndAJournalThatOthersLead(t *testing.T) {
	for _, messages := range []int{0, 1} {
		t.Run(fmt.Sprint(messages, " messages"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestMesh(t, 3, "a", "b", "c")
				wait(10 * time.Second)
				id := w.journalOf("a")
				w.endAlone("a", id)
				wait(2 * time.Second)
				w.change(func() { w.messages[id] = messages })
				w.boot("a")
				wait(5 * time.Second)
				w.wantHolders(id, "b", "c")
				w.change(func() { w.messages[id] = 1 })
				wait(20 * time.Second)
				w.wantHolders(id, "a", "b", "c")
			})
		})
	}
}

func TestLastReplicaWithMessagesOutlastsTheEndOfOneVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		w.endAlone("a", id)
		w.kill("b")
		w.kill("c")
		w.forget("c")
		w.change(func() { w.rafts[id].leader = "" }) // so b cannot apply its log, and looks idle
		w.boot("b")
		w.boot("a")
		wait(time.Minute)
		w.wantHolders(id, "b")
	})
}

func TestStaleReplicaFollowsAnEnd(t *testing.T) {
	for name, changeMembers := range map[string]bool{"of its own voters": false, "of later members": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestMesh(t, 3, "a", "b", "c")
				wait(10 * time.Second)
				id := w.journalOf("a")
				known := slices.Clone(w.nodes["c"].replicas.group(id).currentState().member.Status().Members)
				w.kill("c")
				if changeMembers {
					w.boot("d")
					w.change(func() { w.messages[id], w.nodes["a"].node.Draining = 1, true })
					wait(30 * time.Second)
					w.kill("a")
					w.forget("a")
				}
				w.change(func() { w.messages[id], w.wanted = 0, nil })
				wait(30 * time.Second)
				w.change(func() { w.messages[id], w.rafts[id].members = 1, known }) // as c remembers it
				w.boot("c")
				wait(3 * tick)
				w.wantHolders(id)
			})
		})
	}
}

func TestReplicaThatGetsAnEntryWhileItClosesDoesNotEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		m := w.nodes["a"].replicas.group(id).currentState().member.(*fakeMember)
		w.change(func() {
			w.wanted = nil
			m.onClose = func() { m.r.disks[m.server], w.messages[id] = m.r.disks[m.server]+1, 1 }
		})
		wait(15 * time.Second)
		w.wantHolders(id, "a", "b", "c")
	})
}

func TestLeaderEndsAJournalOnlyWhenAMajorityWouldFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		w.grow(id, "a")
		w.change(func() { w.wanted = nil })
		wait(15 * time.Second)
		w.wantHolders(id, "a", "b", "c")
		w.grow(id, "b")
		wait(2 * tick)
		w.wantHolders(id)
	})
}

func TestReplicaStaysUntilItsEndIsRecorded(t *testing.T) {
	for failing, want := range map[string][]string{"abc": {"a", "b", "c"}, "c": {"c"}} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestMesh(t, 3, "a", "b", "c")
			wait(10 * time.Second)
			id := w.journalOf("a")
			for _, name := range failing {
				w.nodes[string(name)].disk.Fail(testdisk.Sync, "group*")
			}
			w.change(func() { w.wanted = nil })
			wait(15 * time.Second)
			w.wantHolders(id, want...)
			for _, h := range w.nodes {
				h.disk.Mend()
			}
			wait(30 * time.Second)
			w.wantHolders(id)
		})
	}
}

func TestJournalDoesNotEndWhileReplicasSeeMessages(t *testing.T) {
	withBacklog(t, func(_ *testing.T, w *testMesh, id string) {
		w.nodes["a"].replicas.group(id).currentState().end(errUnused) // as if they had come just after that decision
		wait(5 * time.Second)
		w.wantHolders(id, "a", "b", "c")

		w.change(func() {
			w.wanted, w.messages[id] = nil, 0
			for server, m := range w.rafts[id].open {
				m.behind = NodeOf(server) != "a"
			}
		})
		wait(20 * time.Second)
		w.wantHolders(id, "a", "b", "c")
	})
}

func TestOnlyFollowerEndsAlthoughTheLeaderWritesALastEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		follower := w.nodes["b"].replicas.group(id).currentState().member.(*fakeMember)
		w.kill("c")
		w.change(func() {
			w.wanted = nil
			w.nodes["a"].onRemoval = func(removed string) {
				if removed == id {
					follower.behind = true
					time.AfterFunc(time.Second, func() { // only a leader can tell it of the commit
						w.change(func() { follower.behind = follower.r.open[follower.r.leader] == nil })
					})
				}
			}
		})
		wait(30 * time.Second)
		w.wantHolders(id)
	})
}
