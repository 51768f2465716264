package api

import (
	"slices"
	"testing"
)

func TestJournalWithoutALeaderKeepsTheWarningsOfItsClosedReplicas(t *testing.T) {
	report := func(id, role, leader string, warnings ...string) Journal {
		return Journal{ID: id, Role: role, Leader: leader, Warnings: warnings}
	}
	voter, lostVoter := JournalCopy{Voter: true, Alive: true}, JournalCopy{Voter: true}
	merged := MergeJournals([]Journal{
		report("stopped", "closed", "", "recover b"), report("stopped", "follower", "", "no leader"),
		report("stopped", "follower", "", "none here either"), report("stopped", "closed", "", "recover c"),
		report("works", "closed", "", "recover b"), report("works", "leader", "a"),
		report("all closed", "closed", "", "recover a"), report("all closed", "closed", "", "recover b"),
		report("damaged", "closed", "", "recover b"),
		{ID: "damaged", Role: "follower", Members: []JournalCopy{voter, lostVoter, {Alive: true}}, Warnings: []string{"recover all"}},
		report("electing", "closed", "", "recover b"),
		{ID: "electing", Role: "follower", Members: []JournalCopy{voter, voter, lostVoter, {}}, Warnings: []string{"slow", "no leader"}},
	})
	want := map[string][]string{
		"stopped": {"no leader; recover b; recover c"}, "works": nil, "all closed": {"recover a; recover b"}, "damaged": {"recover all"},
		"electing": {"slow", "no leader; recover b"},
	}
	if len(merged) != len(want) {
		t.Fatalf("got %+v", merged)
	}
	for _, j := range merged {
		if !slices.Equal(j.Warnings, want[j.ID]) {
			t.Errorf("%s: got %q, want %q", j.ID, j.Warnings, want[j.ID])
		}
	}
}
