package replicas

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

func wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestEachNodeGetsAJournalWithThreeCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a")
		wait(time.Minute)
		if l := w.leaders(); len(l) != 0 {
			t.Errorf("a lone node delivers %v, want nothing while there is only one replica", l)
		}
		for _, j := range w.nodes["a"].replicas.Status() {
			if text := strings.Join(j.Warnings, "; "); j.Majority || !strings.Contains(text, "1 of 3 replicas") || strings.Contains(text, "recover") {
				t.Errorf("got majority %t and warnings %q, want false and 1 of 3 replicas without advice to recover", j.Majority, text)
			}
		}
		w.boot("b")
		w.boot("c")
		wait(time.Minute)
		for _, name := range []string{"a", "b", "c"} {
			id := w.journalOf(name)
			if m := w.members(id); !slices.Equal(m, []string{"a", "b", "c"}) || w.leaders()[id] != name {
				t.Errorf("the journal of %s is on %v, led by %s; want a, b and c, led by its owner", name, m, w.leaders()[id])
			}
		}
		if l := w.leaders(); len(l) != 3 {
			t.Errorf("got leaders %v, want 3", l)
		}
	})
}

func TestHalfCreatedJournalIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "b", "c")
		wait(time.Minute)
		w.change(func() { w.failFound = true })
		w.boot("a")
		wait(time.Minute)
		if l := w.leaders()[w.journalOf("a")]; l != "a" {
			t.Errorf("got leader %q, want a", l)
		}
	})
}

func TestNewJournalSurvivesTheDeathOfItsOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(0)
		id := w.journalOf("a")
		for w.leaders()[id] == "" {
			wait(time.Millisecond)
		}
		w.kill("a")
		wait(time.Second)
		if w.leaders()[id] == "" {
			t.Errorf("nobody leads the journal, which is on %v", w.members(id))
		}
	})
}

func TestJournalGetsCopiesWhileANodeKeepsRestarting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		for range 8 {
			wait(time.Second)
			w.kill("c")
			w.boot("c")
		}
		for _, name := range []string{"a", "b"} {
			if id := w.journalOf(name); w.leaders()[id] != name {
				t.Errorf("nobody leads the journal of %s, which is on %v", name, w.members(id))
			}
		}
	})
}

func TestMemberWithTheWholeLogTakesOverAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		w.mu.Lock()
		r := w.rafts[id]
		for server := range r.disks {
			r.disks[server] = 100
		}
		r.disks[r.members[1].Server] = 99
		complete := NodeOf(r.members[2].Server)
		w.mu.Unlock()
		w.kill("a")
		wait(20 * time.Millisecond)
		if got := w.leaders()[id]; got != complete {
			t.Errorf("%q took over, want %s", got, complete)
		}
	})
}

func TestOwnerGetsItsJournalBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		w.kill("a")
		wait(time.Second)
		other := w.leaders()[id]
		w.mu.Lock()
		w.nodes[other].busy = true
		w.mu.Unlock()
		w.boot("a")
		wait(30 * time.Second)
		if got := w.leaders()[id]; got != "a" {
			t.Errorf("got leader %q, want a, although the consumers on %s never answer", got, other)
		}
	})
}

func TestLeaderIsReplacedAfterAQuickRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		h := w.nodes["a"]
		w.mu.Lock()
		w.rafts[id].crash("a")
		w.mu.Unlock()
		h.stop()
		<-h.stopped
		w.boot("a") // before anybody has noticed
		wait(20 * time.Millisecond)
		if got := w.leaders()[id]; got != "b" && got != "c" {
			t.Errorf("got leader %q, want b or c", got)
		}
	})
}

// TestLateNewsOfARestartCausesNoElection lets nodes learn late of a new process on the leader's node, when that process already leads.
func TestLateNewsOfARestartCausesNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		term := w.rafts[id].term
		w.change(func() { w.nodes["a"].node.Instance++ })
		wait(10 * time.Second)
		if now := w.rafts[id].term; now != term || w.leaders()[id] != "a" {
			t.Errorf("got %d elections and leader %q, want 0 and a", now-term, w.leaders()[id])
		}
	})
}

func TestDeadMemberIsReplaced(t *testing.T) {
	for name, forget := range map[string]bool{"after the grace": false, "once it is forgotten": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestMesh(t, 3, "a", "b", "c")
				wait(time.Minute)
				id := w.journalOf("a")
				w.mu.Lock()
				w.messages[id] = 1 // so that the journal does not end
				w.mu.Unlock()
				w.kill("c")
				w.boot("d")
				wait(9 * time.Minute)
				if m := w.members(id); !slices.Equal(m, []string{"a", "b", "c"}) {
					t.Fatalf("before the grace got members %v, want a, b and c", m)
				}
				if forget {
					w.forget("c")
					wait(2 * time.Second) // a restart of a or b would stop the journal until then
				} else {
					wait(2 * time.Minute)
				}
				if m := w.members(id); !slices.Equal(m, []string{"a", "b", "d"}) {
					t.Errorf("got members %v, want a, b and d", m)
				}
			})
		})
	}
}

func TestNodeIsNeededWhileItsCopyMayHoldMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		needed := func(want bool, when string) {
			t.Helper()
			synctest.Wait()
			if n := w.nodes["a"].replicas.Needed(); n > 0 != want {
				t.Errorf("%s: %d journals need the node, want needed = %t", when, n, want)
			}
		}
		needed(false, "all journals are empty")
		w.kill("c")
		wait(time.Minute)
		needed(false, "no node could take its place in an empty journal")
		w.boot("d")
		needed(true, "a new node can take its place")
		w.kill("b")
		needed(true, "the other member may return")
		w.kill("d")
		w.kill("a")
		w.boot("a")
		needed(true, "it has just started")
		wait(time.Minute)
		needed(true, "it cannot apply its logs without a majority")
	})
}

func TestFailingReplicaIsNeededUntilTheOthersHaveAMajorityWithoutIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		a := w.nodes["a"].replicas
		m := a.group(w.journalOf("b")).currentState().member.(*fakeMember)
		m.locked(func() { m.broken = io.ErrShortWrite })
		m.changed()
		w.kill("c")
		wait(tick)
		if a.Needed() == 0 {
			t.Error("the node may leave although the others have no quorum")
		}
		w.boot("c")
		wait(tick)
		if a.Needed() > 0 {
			t.Error("a failing replica holds up a drain although the others have a leader")
		}
	})
}

func TestTwoDrainingNodesDoNotRelyOnEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		a, b := w.nodes["a"], w.nodes["b"]
		w.change(func() { a.node.Draining, b.node.Draining = true, true })
		w.boot("d")
		w.boot("e")
		synctest.Wait()
		if a.replicas.Needed() == 0 || b.replicas.Needed() == 0 {
			t.Error("a node may leave although the quorum rests on another one that leaves")
		}
		wait(2 * time.Minute)
		if n := a.replicas.Needed() + b.replicas.Needed(); n > 0 {
			t.Errorf("the draining nodes are still needed %d times", n)
		}
	})
}

func TestDrainWaitsUntilAJournalHasLeftTheQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		a, id := w.nodes["a"], w.journalOf("a")
		a.removalTime.Store(int64(time.Minute))
		w.change(func() { w.messages[id], a.node.Draining = 1, true })
		wait(30 * time.Second)
		if a.replicas.group(id).currentState().member.Leads() {
			t.Fatal("the draining node still leads its journal")
		}
		if a.replicas.Needed() == 0 {
			t.Error("the drain may go on, and copy messages that the new leader has")
		}
		wait(time.Minute)
		if n := a.replicas.Needed(); n > 0 {
			t.Errorf("the node is still needed %d times", n)
		}
	})
}

func TestJournalWithoutOwnerIsServedUntilItIsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c", "d")
		wait(time.Minute)
		id := w.journalOf("a")
		w.mu.Lock()
		w.messages[id] = 1
		w.mu.Unlock()
		w.kill("a")
		old := w.nodes["a"]
		w.forget("a")
		wait(5 * time.Minute)
		if l := w.leaders()[id]; l == "" || len(w.members(id)) != 3 {
			t.Fatalf("got leader %q and members %v, want a leader and 3 members", l, w.members(id))
		}
		w.mu.Lock()
		w.messages[id] = 0
		w.mu.Unlock()
		wait(time.Minute)
		if l := w.leaders()[id]; l != "" {
			t.Errorf("%s serves the empty journal", l)
		}
		w.change(func() { w.nodes["a"] = old }) // it comes back, with the old replica
		w.boot("a")
		wait(time.Minute)
		if files, _ := filepath.Glob(filepath.Join(old.dir, replicasDir, id, "*")); slices.ContainsFunc(files, isNoRecord) {
			t.Errorf("the old replica has the files %v, want at most the membership file and its copy", files)
		}
		if now := w.journalOf("a"); now == id || w.leaders()[now] != "a" {
			t.Error("the node that returned has no new journal")
		}
	})
}

// isNoRecord reports whether a file is neither a membership file nor its copy.
func isNoRecord(path string) bool { return strings.TrimSuffix(filepath.Base(path), ".copy") != "group" }

func TestJournalsEndWithTheirPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		ids := []string{w.journalOf("a"), w.journalOf("b"), w.journalOf("c")}
		w.kill("c")
		w.change(func() { w.wanted = nil })
		wait(time.Minute)
		w.boot("c")
		wait(5 * time.Minute)
		if l := w.leaders(); len(l) != 0 {
			t.Errorf("got leaders %v, want none", l)
		}
		for name, h := range w.nodes {
			for _, id := range ids {
				if files, _ := filepath.Glob(filepath.Join(h.dir, replicasDir, id, "*")); slices.ContainsFunc(files, isNoRecord) {
					t.Errorf("%s has files %v, want at most the membership file and its copy", name, files)
				}
			}
			if h.node.Note != noteVersion {
				t.Errorf("%s announces %q, want no replicas", name, h.node.Note)
			}
		}
		w.change(func() { w.wanted = []int{3} })
		wait(time.Minute)
		if l := w.leaders(); len(l) != 3 {
			t.Errorf("got leaders %v, want 3", l)
		}
	})
}

func TestNodeWithoutReplicasSleepsUntilItGetsOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.wanted = nil
		a := w.boot("a")
		asked := func() (n int) {
			wait(time.Minute)
			w.mu.Lock()
			defer w.mu.Unlock()
			n, w.asked = w.asked, 0
			return n
		}
		asked()
		if n := asked(); n > 0 {
			t.Errorf("read the policies %d times in a minute at rest", n)
		}
		// The owner may know of a policy before this node does.
		id := newID()
		if err := a.replicas.accept(request{ID: id, Owner: "b/" + id, Replicas: 3}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if server, _ := w.list()[0].replicaOf(id); server == "" {
			t.Error("the replica is not announced")
		}
	})
}

// If the nodes that know of the end were replaced first, the replica would wait for a majority for good, and block every drain.
func TestReturningNodeSoonLearnsThatAJournalHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		w.kill("c")
		w.change(func() { w.wanted = nil })
		wait(time.Minute)
		c := w.boot("c")
		wait(2 * tick)
		if c.replicas.group(id).membership().Ended == 0 {
			t.Error("c still has its replica")
		}
	})
}

func TestDrainingNodeCreatesNoJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c", "d")
		wait(time.Minute)
		a := w.nodes["a"]
		owned := map[string]bool{}
		journalsAfter := func(d time.Duration) int {
			for range d / tick {
				for _, g := range a.replicas.all() {
					if g.membership().isOwner() {
						owned[g.id] = true
					}
				}
				wait(tick)
			}
			return len(owned)
		}
		w.change(func() { a.node.Draining = true })
		if n := journalsAfter(2 * time.Minute); n != 1 {
			t.Errorf("a has created %d journals, want only the one from before the drain", n)
		}
		w.change(func() { a.node.Draining = false })
		if n := journalsAfter(time.Minute); n != 2 {
			t.Errorf("a has created %d journals, want a second one after the drain was cancelled", n)
		}
	})
}

func TestDamagedCopyIsReplaced(t *testing.T) {
	for name, damage := range map[string]func(w *testMesh, r *fakeGroup, server string){
		"found while it runs": func(w *testMesh, r *fakeGroup, server string) {
			w.change(func() { r.open[server].broken = raftstore.ErrDamaged })
		},
		"files that are gone": func(w *testMesh, r *fakeGroup, server string) {
			w.kill("b")
			w.mu.Lock()
			delete(r.disks, server)
			w.mu.Unlock()
			w.boot("b")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestMesh(t, 3, "a", "b", "c")
				wait(time.Minute)
				id := w.journalOf("a")
				r := w.rafts[id]
				i := slices.IndexFunc(r.members, func(m raftstore.ReplicaStatus) bool { return NodeOf(m.Server) == "b" })
				broken := r.members[i].Server
				damage(w, r, broken)
				wait(time.Minute)
				again := slices.ContainsFunc(r.members, func(m raftstore.ReplicaStatus) bool { return m.Server == broken })
				if m := w.members(id); again || !slices.Equal(m, []string{"a", "b", "c"}) {
					t.Errorf("got members %v (damaged one among them: %t), want a, b and c without it", m, again)
				}
				if _, err := os.Stat(filepath.Join(w.nodes["b"].dir, replicasDir, id, ServerName(broken))); err == nil {
					t.Error("the damaged replica is still there")
				}
			})
		})
	}
}

func TestStoppingNodeTransfersLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		w.nodes["a"].replicas.Yield(t.Context())
		wait(0)
		if l := w.leaders()[id]; l != "b" && l != "c" {
			t.Errorf("got leader %q, want b or c", l)
		}
		w.kill("a")
		w.kill("b")
		begin := time.Now()
		w.nodes["c"].replicas.Yield(t.Context()) // it still leads its own journal
		if time.Since(begin) > time.Second {
			t.Error("Yield waited for dead nodes")
		}
	})
}

func TestNewMembersAreInOtherZonesAndHaveFewCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		for name, zone := range map[string]string{"a1": "a", "a2": "a", "b1": "b", "b2": "b", "c1": "c", "c2": "c"} {
			w.nodes[name] = &host{w: w, dir: t.TempDir(), node: Node{Zone: zone}, replicas: New(Options{})}
		}
		for name := range w.nodes {
			w.boot(name)
		}
		wait(time.Minute)
		replicas := map[string]int{}
		for name := range w.nodes {
			zones := map[byte]bool{}
			for _, m := range w.members(w.journalOf(name)) {
				zones[m[0]] = true
				replicas[m]++
			}
			if len(zones) != 3 {
				t.Errorf("the journal of %s is on %v, want 3 zones", name, w.members(w.journalOf(name)))
			}
		}
		for name, n := range replicas {
			if n > 5 {
				t.Errorf("%s has %d replicas, want at most 5: %v", name, n, replicas)
			}
		}
	})
}

// elect makes a node the leader of a journal, as an election after a restart of all nodes may.
func (w *testMesh) elect(id, name string) {
	server := w.nodes[name].replicas.group(id).membership().Server
	w.change(func() {
		if r := w.rafts[id]; r.leader != server {
			r.elect(server)
		}
	})
}

func TestAnyLeaderTakesPublishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		next := map[string]string{"a": "b", "b": "c", "c": "a"}
		w.change(func() { w.failTransfers = true })
		for owner, leader := range next {
			w.elect(w.journalOf(owner), leader)
		}
		for range 60 {
			wait(time.Second)
			for owner, leader := range next {
				if got, _ := w.nodes[leader].target(); got != w.journalOf(owner) {
					t.Fatalf("%s publishes to %q, want the journal of %s, which it leads", leader, got, owner)
				}
			}
		}
		w.elect(w.journalOf("b"), "b")
		w.elect(w.journalOf("c"), "b")
		wait(time.Second)
		if got, _ := w.nodes["b"].target(); got != w.journalOf("b") {
			t.Errorf("b leads all journals and publishes to %q, want its own", got)
		}
	})
}

func TestJournalWithoutOwnerTakesPublishesOnlyAsTheLastOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		w.change(func() { w.messages[id] = 1 })
		w.kill("a")
		w.forget("a")
		wait(time.Minute)
		w.elect(id, "b")
		wait(time.Second)
		if got, _ := w.nodes["b"].target(); got != w.journalOf("b") {
			t.Errorf("b publishes to %q, want its own journal", got)
		}
		w.change(func() { w.failTransfers, w.messages[id] = true, 0 })
		w.elect(w.journalOf("b"), "c")
		wait(time.Minute)
		if got, _ := w.nodes["b"].target(); got != id {
			t.Errorf("b publishes to %q, want the only journal that it leads", got)
		}
	})
}

func TestDamagedLeaderGivesUpItsCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		r := w.rafts[id]
		damaged := r.leader
		w.change(func() {
			r.open[damaged].broken = raftstore.ErrDamaged
			r.depose()
			r.electAfterTimeout(w)
		})
		wait(time.Minute)
		if isMember(raftstore.MemberStatus{Members: r.members}, damaged) {
			t.Error("the damaged replica is still a member")
		}
	})
}

func TestMemberThatAloneMissesItsLeaderHoldsNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		term := w.rafts[id].term
		w.change(func() { w.hidden = map[string]string{"b": "a"} })
		wait(10 * time.Second)
		if now := w.rafts[id].term; now != term {
			t.Fatalf("got %d elections, want none", now-term)
		}
		w.kill("a")
		if wait(2 * time.Second); w.leaders()[id] == "" {
			t.Error("nobody leads after the leader has really died")
		}
	})
}

func TestFailedTransferResumesDeliveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		w.change(func() { w.failTransfers = true })
		w.elect(id, "b")
		wait(30 * time.Second)
		w.change(func() {
			if w.nodes["b"].paused[id] {
				t.Error("the journal stays paused")
			}
			w.failTransfers = false
		})
		wait(30 * time.Second)
		if got := w.leaders()[id]; got != "a" {
			t.Errorf("got leader %q, want a", got)
		}
	})
}
