package replicas

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func (w *testMesh) mustHaveMajorities(t *testing.T, hosts map[string]*host) {
	t.Helper()
	for name, h := range hosts {
		for _, j := range h.replicas.Status() {
			if !j.Majority {
				t.Errorf("%s has a replica without a majority: %+v", name, j)
			}
		}
		if err := h.publish(); err != nil {
			t.Errorf("%s cannot publish: %v", name, err)
		}
	}
}

func TestJournalThatLosesAVoterWhileItFormsIsReplaced(t *testing.T) {
	for _, tc := range []struct{ voters, victim int }{{1, 0}, {2, 0}, {2, 1}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestMesh(t, 3)
				w.real = newRealGroups()
				w.real.net.SetLatency(20 * time.Millisecond)
				hosts := map[string]*host{"a": w.boot("a"), "b": w.boot("b"), "c": w.boot("c")}
				wait(100 * time.Millisecond)
				owner := hosts["a"].replicas.group(w.journalOf("a")).currentState().member
				if !testkit.Poll(time.Minute, time.Millisecond, func() bool {
					st := owner.Status()
					return len(st.Members) > 1 && voters(st) == tc.voters
				}) {
					t.Fatal("the group never had that size")
				}
				victim := NodeOf(owner.Status().Members[tc.victim].Server)
				w.kill(victim)
				delete(hosts, victim)
				wait(20 * time.Second)
				w.mustHaveMajorities(t, hosts)

				hosts[victim] = w.boot(victim)
				wait(40 * time.Second)
				w.mustHaveMajorities(t, hosts)
				w.endRealGroups()
			})
		})
	}
}

func TestOneOfTwoCopiesWithMessagesIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.real = newRealGroups()
		a, _ := w.boot("a"), w.boot("b")
		wait(10 * time.Second)
		id := w.journalOf("a")
		if err := a.publish(); err != nil {
			t.Fatal(err)
		}
		w.kill("a")
		w.kill("b")
		b, _ := w.boot("b"), w.boot("c") // without a leader, b applies nothing
		wait(30 * time.Second)
		if b.replicas.group(id) == nil {
			t.Error("the replica was removed")
		}
		w.endRealGroups()
	})
}
