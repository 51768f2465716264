package gossip

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/wiretest"
)

const day = 24 * time.Hour

// savingNode is a node without a network, so that weeks can pass in no time.
type savingNode struct {
	*Mesh
	t testing.TB
}

func newSavingNode(t testing.TB, name string) *savingNode {
	n := &savingNode{New(Config{ID: "id-" + name, Name: name, MembersFile: filepath.Join(t.TempDir(), "members")}), t}
	n.membersFile.listed = true
	return n
}

// meet makes the member x alive, in the run with a generation.
func (n *savingNode) meet(generation uint64, sidecar bool) *savingNode {
	x := meta{id: "x", name: "x", instance: generation + 1, sidecar: sidecar}
	n.table.markListed(x, memberAddr)
	n.table.markAnswered(x.peerName())
	n.SetLastRun("x", generation, false, false)
	return n
}

func (n *savingNode) seeDeath() *savingNode {
	x, _ := n.table.member("x")
	n.table.markEnded("x", x.Instance)
	return n
}

func (n *savingNode) forgetX() *savingNode {
	n.seeDeath().table.forget(departure{id: "x"})
	return n
}

func (n *savingNode) restartAfter(off time.Duration) *savingNode {
	n.membersFile.save(n.node)
	time.Sleep(off)
	n.Mesh = New(Config{ID: n.cfg.ID, Name: n.cfg.Name, MembersFile: n.cfg.MembersFile})
	n.membersFile.load(n.node)
	n.table.sweep()
	return n
}

func (n *savingNode) learnFrom(peer *savingNode, starting bool) *savingNode {
	request, _ := json.Marshal(absenceRequest{IDs: n.table.unconfirmed(), Starting: starting})
	answer, err := (&departureSync{node: peer.node}).answerAbsences(n.t.Context(), "", request)
	var theirs absences
	if err != nil || json.Unmarshal(answer, &theirs) != nil {
		n.t.Fatalf("got %q and %v", answer, err)
	}
	n.mergeAbsences(theirs, starting)
	return n
}

// wantStatus checks the status of x, which is 0 if it is no member.
func (n *savingNode) wantStatus(want Status) {
	n.t.Helper()
	if x, _ := n.table.member("x"); x.Status != want {
		n.t.Errorf("%s gives x the status %s, want %s", n.cfg.Name, x.Status, want)
	}
}

func TestAForgetReachesANodeThatReturnsWithinThirtyDays(t *testing.T) {
	for days, want := range map[int]Status{4: 0, 29: 0, 31: Dead} {
		for _, restarts := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				away := newSavingNode(t, "away").meet(1, false)
				witness := newSavingNode(t, "witness").meet(1, false).forgetX()
				for range days {
					time.Sleep(day)
					witness.table.sweep()
					if restarts {
						witness.restartAfter(0)
					}
				}
				away.restartAfter(0).learnFrom(witness, true).wantStatus(want)
				witness.learnFrom(away, false).wantStatus(0)
			})
		}
	}
}

func TestAnOldForgetHidesNoMemberThatHasReturned(t *testing.T) {
	stale := newSavingNode(t, "stale").meet(1, false).forgetX().restartAfter(0)
	if list := stale.table.departures(); len(list) > 0 {
		t.Errorf("a peer would apply these saved forgets unchecked: %+v", list)
	}
	withoutGeneration := newSavingNode(t, "upgraded").meet(0, false).restartAfter(0)
	withoutGeneration.learnFrom(stale, true).wantStatus(Dead)

	witness := newSavingNode(t, "witness").meet(1, false).forgetX().meet(2, false).restartAfter(0)
	witness.learnFrom(stale, true).wantStatus(Dead)
	stale.learnFrom(witness, false).restartAfter(0).wantStatus(Dead)
}

func TestStartingNodesAgreeOnTheLatestRunOfAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sawStop := func(empty bool) *savingNode {
			n := newSavingNode(t, "witness").meet(1, false).seeDeath()
			n.SetLastRun("x", 1, true, empty)
			return n.restartAfter(day)
		}
		sawRun := func(generation uint64) *savingNode {
			return newSavingNode(t, "other").meet(generation, false).restartAfter(day)
		}
		sawRun(1).learnFrom(sawStop(false), true).wantStatus(Left)
		sawRun(1).learnFrom(sawStop(true), true).wantStatus(0)
		for _, empty := range []bool{false, true} {
			sawRun(2).learnFrom(sawStop(empty), true).wantStatus(Dead)
			sawStop(empty).learnFrom(sawRun(2), true).wantStatus(Dead)
		}
		newSavingNode(t, "new").learnFrom(sawRun(1), true).wantStatus(Dead)
		newSavingNode(t, "x").learnFrom(sawRun(1), true).wantStatus(0) // it replaces that member
	})
}

func TestTheLatestCountOfALostSidecarWins(t *testing.T) {
	for _, empty := range []bool{false, true} {
		a, b := newSavingNode(t, "a").meet(1, true).seeDeath(), newSavingNode(t, "b").meet(1, true).seeDeath()
		earlier := time.Now().Add(-time.Minute)
		a.SetLastCount("x", time.Now(), empty)
		a.SetLastCount("x", earlier, !empty)
		b.SetLastCount("x", earlier, !empty)
		b.learnFrom(a.restartAfter(0).learnFrom(b, true), false)
		for _, n := range []*savingNode{a, b} {
			if got, known := n.LastCount("x"); !known || got != empty {
				t.Errorf("%s lacks the latest count, with empty=%v", n.cfg.Name, empty)
			}
		}
		if _, known := a.meet(2, true).seeDeath().LastCount("x"); known {
			t.Error("a count holds for the next run")
		}
	}
}

func TestAMeshThatIsOffEachNightForgetsASidecar(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSavingNode(t, "n").meet(1, true).seeDeath()
		for _, want := range []Status{Dead, Dead, 0} {
			n.restartAfter(day).wantStatus(want)
		}
	})
}

func TestSidecarsDisplaceNoForgottenPermanentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSavingNode(t, "n").meet(1, false).forgetX()
		time.Sleep(day)
		for i := range maxForgotten + 1 {
			n.table.forget(departure{id: fmt.Sprint(i), generation: 1})
		}
		if !n.restartAfter(0).Forgotten("x") || len(n.table.forgotten) != maxSavedForgets {
			t.Errorf("%d forgets are saved, or not that of x", len(n.table.forgotten))
		}
	})
}

func TestSimASavedForgetTravelsOverANewLink(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		s.add("witness").table.restoreForget(savedForget{ID: "x", Generation: 1, At: time.Now().Unix(), Permanent: true})
		n := s.add("newcomer")
		s.within(10*time.Second, "the forget at the newcomer", func() bool { return n.Forgotten("x") })
	})
}

const storedAbsences = `{"now":9,"members":[{"id":"x","name":"n","sidecar":true,"lost_at":8,"generation":2,"seen_dead":true,` +
	`"counted_at":7,"counted_empty":true}],"forgets":[{"id":"y","generation":3,"at":6,"permanent":true}]}`

func TestAbsencesKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[string]string{"\x00absences": kindAbsences})
	for stored, value := range map[string]any{storedAbsences: new(absences), `{"ids":["x"],"starting":true}`: new(absenceRequest)} {
		err := json.Unmarshal([]byte(stored), value)
		if again, _ := json.Marshal(value); err != nil || string(again) != stored {
			t.Errorf("got %s and %v, want %s", again, err, stored)
		}
	}
}

func FuzzAbsences(f *testing.F) {
	f.Add([]byte(storedAbsences))
	f.Fuzz(func(t *testing.T, answer []byte) {
		var theirs absences
		if json.Unmarshal(answer, &theirs) == nil {
			n := newSavingNode(t, "a").meet(1, false)
			n.mergeAbsences(theirs, true)
			n.wantStatus(Alive)
		}
	})
}
