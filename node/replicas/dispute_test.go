package replicas

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// forgetOrders makes the state of a running replica wrong: it applies the removal of a topic, which no log has.
func (h *host) forgetOrders(id string) {
	s := h.replicas.group(id).currentState()
	if err := s.replica.(*journal.Replica).Apply(s.member.Status().Applied, []byte("\x01x\x07\x00\x00\x00\x06orders")); err != nil {
		h.w.t.Fatal(err)
	}
}

// contradiction describes a journal of node a with three messages, whose third is published while one replica is wrong.
type contradiction struct {
	wrong, away string
	reelected   bool // so that the leader's entries fit its own state
}

// run brings the contradiction about, and calls check a while later, with the servers that the nodes had before.
func (c contradiction) run(t *testing.T, name string, check func(t *testing.T, w *testMesh, id string, before map[string]string)) {
	if invariants.On {
		t.Skip("the replicas differ on purpose")
	}
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := newTestMesh(t, 3)
			w.real = newRealGroups()
			a, _, _ := w.boot("a"), w.boot("b"), w.boot("c")
			wait(10 * time.Second)
			if err := errors.Join(a.publish(), a.publish()); err != nil {
				t.Fatal(err)
			}
			wait(2 * time.Second)
			id, before := w.journalOf("a"), map[string]string{}
			for name, h := range w.nodes {
				before[name] = h.replicas.group(id).membership().Server
			}
			w.nodes[c.wrong].forgetOrders(id)
			if c.reelected {
				a.replicas.group(id).currentState().member.Transfer(t.Context(), before["b"])
				wait(10 * time.Second)
			}
			if c.away != "" {
				w.kill(c.away)
			}
			a.publish() // it is committed even if this fails
			if c.away != "" {
				wait(20 * time.Second)
				w.boot(c.away)
			}
			wait(40 * time.Second)
			check(t, w, id, before)
		})
	})
}

// wantOnlyWrongReplaced checks that the journal is whole again.
func (c contradiction) wantOnlyWrongReplaced(t *testing.T, w *testMesh, id string, before map[string]string) {
	for name, h := range w.nodes {
		s := h.replicas.group(id).currentState()
		if !s.isUsable() || (s.Server != before[name]) != (name == c.wrong) {
			t.Errorf("the replica %s has become %+v, want only that of %s replaced", before[name], s, c.wrong)
		}
	}
	w.endRealGroups()
	for name, h := range w.nodes {
		if got := len(h.storedBodies(id)); got != 3 {
			t.Errorf("%s has %d of 3 messages", name, got)
		}
	}
}

func TestReplicaThatContradictsAQuorumIsReplaced(t *testing.T) {
	for name, c := range map[string]contradiction{"a follower": {wrong: "b"}, "the leader": {wrong: "a"}} {
		c.run(t, name, c.wantOnlyWrongReplaced)
	}
}

func TestReplicasThatContradictTheirLeaderStopAndCanBeRecovered(t *testing.T) {
	check := func(t *testing.T, w *testMesh, id string, before map[string]string) {
		for _, name := range []string{"b", "c"} {
			r := w.nodes[name].replicas
			g := r.group(id)
			warnings := fmt.Sprint(g.status(r.nodes()).Warnings)
			if g.membership().Server != before[name] || r.counters.Damaged.Load() == 0 || !strings.Contains(warnings, "contradicts") {
				t.Errorf("%s has %+v and the warnings %s", name, g.membership(), warnings)
			}
		}
		if st := w.nodes["a"].replicas.group(id).currentState().member.Status(); voters(st) != 3 {
			t.Errorf("the wrong leader has changed the members to %+v", st.Members)
		}
		w.endRealGroups()
		b := w.nodes["b"]
		others, _ := Copies(nil, b.dir)
		if got, err := b.storedBodies(id), Recover(b.dir, id, b.log()); len(got) != 3 || err != nil {
			t.Fatalf("b has %d of 3 messages, and is recovered with %v", len(got), err)
		}
		all, _ := Copies(nil, b.dir)
		recovered := slices.DeleteFunc(all, func(id string) bool { return slices.Contains(others, id) })[0]
		b = w.boot("b")
		wait(10 * time.Second)
		delivering := b.replicas.group(recovered).currentState().delivering
		w.endRealGroups()
		if got := len(b.storedBodies(recovered)); got != 3 || !delivering {
			t.Errorf("the recovered journal has %d of 3 messages; delivering: %v", got, delivering)
		}
	}
	contradiction{wrong: "a", reelected: true}.run(t, "at once", check)
	contradiction{wrong: "a", reelected: true, away: "c"}.run(t, "one after the other", check)
}

func TestSavedOverrulingApplies(t *testing.T) {
	c := contradiction{wrong: "a", reelected: true}
	c.run(t, "and costs the wrong leader its replica", func(t *testing.T, w *testMesh, id string, before map[string]string) {
		var d journal.Dispute
		for _, name := range []string{"b", "c"} {
			g := w.nodes[name].replicas.group(id)
			log, _ := g.supplier()
			s := g.membership()
			d.Index = s.Disputed
			d.Term, _ = log.(*wal.Store).TermOf(d.Index)
			w.kill(name)
			s.Damaged, s.Disputed, s.Overruled = false, 0, []journal.Dispute{d}
			g.r.dirOf(id).write(s)
		}
		call, _ := json.Marshal(request{Do: doAsk, ID: id, Overruled: d})
		w.nodes["a"].replicas.Answer(t.Context(), "b", call)
		w.boot("b")
		w.boot("c")
		wait(40 * time.Second)
		c.wantOnlyWrongReplaced(t, w, id, before)
	})
}
