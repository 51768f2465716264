package replicas

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// forgetOrders makes the state of a running copy wrong: it applies the removal of a topic, which no log has.
func (h *host) forgetOrders(id string) {
	s := h.replicas.group(id).currentState()
	if err := s.replica.(*journal.Replica).Apply(s.member.Status().Applied, []byte("\x01x\x07\x00\x00\x00\x06orders")); err != nil {
		h.w.t.Fatal(err)
	}
}

func TestMajorityDecidesWhichCopyIsWrong(t *testing.T) {
	if invariants.On {
		t.Skip("the copies differ on purpose")
	}
	for name, c := range map[string]struct {
		wrong, away string
		reelected   bool // so that the leader's entries fit its own state
	}{
		"a follower":                       {wrong: "b"},
		"the leader":                       {wrong: "a", reelected: true},
		"the leader, while a copy is away": {wrong: "a", away: "c", reelected: true},
		"the leader contradicts itself":    {wrong: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestMesh(t, 3)
				w.real = newRealGroups()
				a, _, _ := w.boot("a"), w.boot("b"), w.boot("c")
				wait(10 * time.Second)
				id, acked := w.journalOf("a"), 0
				publish := func() {
					if a.publish() == nil {
						acked++
					}
					wait(2 * time.Second)
				}
				publish()
				publish()
				before := map[string]string{}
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
				publish()
				if c.away != "" {
					wait(2 * disputeTime)
					w.boot(c.away)
				}
				wait(2 * disputeTime)
				for name, h := range w.nodes {
					s := h.replicas.group(id).currentState()
					if !s.isUsable() || (s.Server != before[name]) != (name == c.wrong) {
						t.Errorf("the copy %s has become %+v, want only that of %s replaced", before[name], s, c.wrong)
					}
				}
				w.endRealGroups()
				for name, h := range w.nodes {
					if got := len(h.storedBodies(id)); got != 3 {
						t.Errorf("%s has %d of 3 messages, of which %d were acknowledged", name, got, acked)
					}
				}
			})
		})
	}
}
