package cluster

import (
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func ledByOldNode(third api.JournalCopy) api.Journal {
	third.Node, third.Alive = "c", true
	return api.Journal{ID: "j", Replicas: 3, Role: "leader", Leader: "a", Members: []api.JournalCopy{
		{Node: "a", Voter: true, Alive: true}, {Node: "b", Voter: true, Alive: true}, third,
	}}
}

func TestReplicasOfAnOldLeaderMustShowThatTheyKeepUp(t *testing.T) {
	for name, c := range map[string]struct {
		third  api.JournalCopy
		behind func(answer int64) int64
		passes bool
	}{
		"at rest":               {api.JournalCopy{Voter: true}, func(int64) int64 { return 0 }, true},
		"under traffic":         {api.JournalCopy{Voter: true}, func(i int64) int64 { return 5 + i%2 }, true},
		"lacks one for good":    {api.JournalCopy{Voter: true}, func(int64) int64 { return 1 }, false},
		"falls behind":          {api.JournalCopy{Voter: true}, func(i int64) int64 { return i }, false},
		"has far to go":         {api.JournalCopy{Voter: true}, func(i int64) int64 { return 5000 - 10*i }, false},
		"has no vote yet":       {api.JournalCopy{}, func(int64) int64 { return 0 }, false},
		"a later leader judges": {api.JournalCopy{Voter: true, InStep: true}, func(int64) int64 { return 9 }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var answers int64
			all, err := judgedJournals(t.Context(), func() ([]api.Journal, error) {
				answers++
				c.third.Behind = c.behind(answers)
				return []api.Journal{ledByOldNode(c.third)}, nil
			})
			if got := CheckJournals(all); err != nil || (got == nil) != c.passes {
				t.Errorf("%s: got %v, %v; want to pass: %v", name, got, err, c.passes)
			}
		})
	}
}

func TestFollowersOfAnOldLeaderMustReportThemselves(t *testing.T) {
	sound := api.Journal{ID: "j", Role: "follower", Leader: "a"}
	for name, third := range map[string]api.Journal{
		"sound": sound, "closed": {ID: "j", Role: "closed"}, "without a leader": {ID: "j", Role: "follower"},
	} {
		all := []api.Journal{ledByOldNode(api.JournalCopy{Voter: true}), sound, third}
		warnOfSilentFollowers(all)
		if err := CheckJournals(api.MergeJournals(all)); (err == nil) != (name == "sound") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
