package gossip

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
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

// seeStop makes x a member that has stopped cleanly.
func (n *savingNode) seeStop(generation uint64, empty bool) *savingNode {
	n.seeDeath().SetLastRun("x", generation, true, empty)
	return n
}

func (n *savingNode) countEmpty() *savingNode {
	n.SetLastCount("x", time.Now(), true)
	return n
}

// save writes the members' file, so that a later change is saved only if it is noticed.
func (n *savingNode) save() *savingNode {
	n.membersFile.save(n.node)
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
	n.mergeAbsences(n.ask(peer, starting), starting)
	return n
}

func (n *savingNode) ask(peer *savingNode, starting bool) absences {
	request, _ := json.Marshal(absenceRequest{IDs: n.table.unconfirmed(), Starting: starting})
	answer, err := (&departureSync{node: peer.node}).answerAbsences(n.t.Context(), "", request)
	var theirs absences
	if err != nil || json.Unmarshal(answer, &theirs) != nil {
		n.t.Fatalf("got %q and %v", answer, err)
	}
	return theirs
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
			return newSavingNode(t, "witness").meet(1, false).seeStop(1, empty).restartAfter(day)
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
		sawRun(0).learnFrom(sawStop(false), true).wantStatus(Dead)     // its run may be the later one
		newSavingNode(t, "saw it die").meet(1, false).seeDeath().learnFrom(sawStop(false), true).wantStatus(Dead)
		sawRun(1).learnFrom(newSavingNode(t, "running").meet(1, false).seeStop(1, true), false).wantStatus(Left)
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
		n.table.forget(departure{id: "y", generation: 1, age: day})
		n.table.forget(departure{id: "y", generation: 1, permanent: true}) // only the second report says what it was
		if !n.restartAfter(0).Forgotten("x") || !n.Forgotten("y") || len(n.table.forgotten) != maxSavedForgets {
			t.Errorf("%d forgets are saved, or not those of x and y", len(n.table.forgotten))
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

func TestSimARunningNodeAsksOnlyAboutTheMembersThatItMisses(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		running := s.add("running")
		s.add("other")
		time.Sleep(2 * startingFor)
		now := time.Now().Unix()
		running.table.remember(knownMember{addr: unknownAddr, ID: "x", Name: "x", Generation: 1, LostAt: now})
		file := filepath.Join(t.TempDir(), "members")
		saved := fmt.Appendf(nil, `%s # {"id":"old","name":"old","generation":1}`+"\n"+`%s{"id":"x","generation":1,"at":%d}`+"\n", unknownAddr, forgottenPrefix, now)
		if err := os.WriteFile(file, saved, 0o600); err != nil {
			t.Error(err)
		}
		s.start("returning", "10.0.9.9", func(c *Config) { c.MembersFile = file })
		s.within(time.Minute, "the forget at the running node", func() bool { return running.Forgotten("x") })
		synctest.Wait()
		if unmet := running.Unmet(); len(unmet) > 0 {
			t.Errorf("the running node has taken over %+v", unmet)
		}
	})
}

func TestAMemberCountsAsEmptyOnlyByACountOfItsLastRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running := func(generation uint64) *savingNode { return newSavingNode(t, "n").meet(generation, true) }
		lost := func(generation uint64) *savingNode { return running(generation).seeDeath() }
		ranAgain := lost(1).countEmpty().restartAfter(0)
		ranAgain.SetLastRun("x", 2, false, false)
		for name, n := range map[string]*savingNode{
			"no member":                     newSavingNode(t, "n").countEmpty(),
			"never counted":                 lost(1).restartAfter(0),
			"counted while it runs":         running(1).countEmpty(),
			"a peer takes it for dead":      running(1).learnFrom(lost(1).countEmpty(), true),
			"gossip shows a later run":      ranAgain,
			"a peer knows a later run":      lost(1).countEmpty().restartAfter(0).learnFrom(lost(2), true),
			"a peer counted an earlier run": lost(2).learnFrom(lost(1).countEmpty(), true),
			"its run is unknown":            lost(0).learnFrom(lost(1).countEmpty(), true),
			"nobody knows its run":          lost(0).learnFrom(lost(0).countEmpty(), true),
		} {
			if empty, known := n.LastCount("x"); empty || known {
				t.Errorf("%s: got empty=%t and known=%t", name, empty, known)
			}
		}

		corrected := lost(1).countEmpty().save()
		corrected.SetLastCount("x", time.Now(), false)
		for name, n := range map[string]*savingNode{"own": corrected, "a peer's": lost(1).save().learnFrom(corrected, true)} {
			if empty, known := n.restartAfter(0).LastCount("x"); empty || !known {
				t.Errorf("%s count of messages: after a restart, empty=%t and known=%t", name, empty, known)
			}
		}
	})
}

func TestUnmetMembersSayWhetherAnyNodeSawThemDie(t *testing.T) {
	witness := func() *savingNode { return newSavingNode(t, "witness").meet(1, false).seeDeath().restartAfter(0) }
	unaware := func() *savingNode { return newSavingNode(t, "unaware").meet(1, false).restartAfter(0) }
	for name, c := range map[string]struct {
		node *savingNode
		want bool
	}{
		"nobody":    {unaware(), false},
		"this node": {witness().learnFrom(unaware(), true), true},
		"a peer":    {unaware().learnFrom(witness(), true), true},
	} {
		if got := c.node.Unmet(); len(got) != 1 || got[0].SeenDead != c.want {
			t.Errorf("%s saw it: got %+v", name, got)
		}
	}
}

func TestALaterRunDecidesWhatAMemberIsAndSinceWhenItIsMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSavingNode(t, "n").meet(1, true).seeDeath().restartAfter(2 * day)
		if !n.IsSidecar("x") {
			t.Error("the first run was no sidecar")
		}
		n.learnFrom(newSavingNode(t, "peer").meet(2, false).seeDeath(), true)
		if away := time.Since(n.Missing()["x"]); n.IsSidecar("x") || away != 0 {
			t.Errorf("got sidecar=%t and an absence of %v, want a permanent node that has just died", n.IsSidecar("x"), away)
		}
	})
}

func TestAPeersWrongClockShortensNoAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peer, n := newSavingNode(t, "peer").meet(1, false).seeDeath().countEmpty(), newSavingNode(t, "n")
		peer.table.remember(knownMember{ID: "uncounted", Generation: 1, LostAt: time.Now().Unix()})
		peer.table.forget(departure{id: "forgotten", generation: 1, permanent: true})
		theirs := n.ask(peer, true)
		time.Sleep(365 * day) // by which the peer's clock is behind
		n.mergeAbsences(theirs, true)
		if gone := n.table.sweep(); len(gone) > 0 || !n.Forgotten("forgotten") {
			t.Errorf("%+v have expired, or the forget has", gone)
		}
		n.SetLastCount("x", time.Now().Add(-time.Minute), false)
		if empty, _ := n.LastCount("x"); !empty {
			t.Error("an earlier count has replaced the peer's")
		}
		if _, known := n.LastCount("uncounted"); known {
			t.Error("a member has a count that nobody made")
		}
	})
}

func TestNoOutdatedForgetRemovesAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now().Unix()
		running := func() *savingNode { return newSavingNode(t, "n").meet(2, false) }
		for name, c := range map[string]struct {
			node   *savingNode
			forget savedForget
		}{
			"it still runs":             {running(), savedForget{ID: "x", Generation: 2, At: now}},
			"an earlier run":            {running().seeDeath(), savedForget{ID: "x", Generation: 1, At: now}},
			"an unknown run":            {running().seeDeath(), savedForget{ID: "x", At: now}},
			"an unknown run and member": {running(), savedForget{ID: "y", At: now}},
			"expired":                   {running().seeDeath(), savedForget{ID: "x", Generation: 2, At: time.Now().Add(-rememberForgotten).Unix()}},
			"this node":                 {running(), savedForget{ID: "id-n", Generation: 1, At: now}},
		} {
			c.node.mergeAbsences(absences{Now: now, Forgets: []savedForget{c.forget}}, true)
			if c.node.seeDeath().Forgotten(c.forget.ID) {
				t.Errorf("%s: the member is forgotten", name)
			}
		}
	})
}

func TestAReturnEndsAForgetAlsoInTheFile(t *testing.T) {
	for name, comeBack := range map[string]func(*savingNode){
		"in a digest": func(n *savingNode) { n.table.reconcileForgottenRun("x", 2) },
		"in a list of members": func(n *savingNode) {
			n.table.markListed(meta{id: "x", name: "x", instance: 9}, memberAddr)
			n.SetLastRun("x", 1, false, false) // it was only cut off
		},
	} {
		n := newSavingNode(t, "n").meet(1, false).forgetX().save()
		if comeBack(n); n.restartAfter(0).Forgotten("x") {
			t.Errorf("%s: the member is forgotten after a restart", name)
		}
	}
}

func TestTheRunOfALiveMemberIsSaved(t *testing.T) {
	stale := newSavingNode(t, "stale").meet(1, false).forgetX()
	n := newSavingNode(t, "n").meet(1, false).save()
	n.SetLastRun("x", 2, false, false)
	n.table.setLastRun("x", lastRun{generation: 1}) // a peer's outdated report
	n.restartAfter(0).learnFrom(stale, true).wantStatus(Dead)
}

func TestExpiryForgetsOnlyTheRunThatThisNodeKnows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSavingNode(t, "n").meet(1, false).seeDeath()
		time.Sleep(forgetAfter)
		if gone := n.table.sweep(); len(gone) != 1 || gone[0].generation != 1 {
			t.Errorf("the mesh is told %+v", gone)
		}
	})
}

func TestAForgetFromAFileIsPassedOnUncheckedOnlyOnceItIsConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSavingNode(t, "n").meet(1, false).seeStop(1, true).restartAfter(day)
		for _, saved := range []bool{true, false} {
			n.table.forget(departure{id: "x", generation: 1, saved: saved})
			if list := n.table.departures(); (len(list) == 0) != saved {
				t.Errorf("after a forget with saved=%t, peers get %+v", saved, list)
			}
		}
	})
}

func TestANewNodeTakesOverOnlyPermanentNodesThatMayHoldMessages(t *testing.T) {
	peer, n := newSavingNode(t, "peer").meet(1, false), newSavingNode(t, "n")
	absent := []knownMember{{ID: "permanent", Name: "z"}, {ID: "empty", Left: true, Empty: true}, {ID: "id-n", Name: "its former name"}}
	for i := range maxAbsences {
		absent = append(absent, knownMember{ID: fmt.Sprint(i), Sidecar: true})
	}
	for _, k := range absent {
		k.Generation, k.LostAt = 1, time.Now().Unix()
		peer.table.remember(k)
	}
	if got := slices.Sorted(maps.Keys(n.learnFrom(peer, true).Missing())); !slices.Equal(got, []string{"permanent"}) {
		t.Errorf("the node misses %q", got)
	}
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
