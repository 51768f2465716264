package standing

import "testing"

func TestAJournalIsCoveredByOneLeaderThroughout(t *testing.T) {
	for name, test := range map[string]struct {
		claims []claim
		want   bool
	}{
		"no leader":              {[]claim{{"a", "other", true}}, false},
		"one leader":             {[]claim{{"a", "j", true}, {"b", "other", false}}, true},
		"one leader, said twice": {[]claim{{"a", "j", true}, {"a", "j", true}}, true},
		"a late leader":          {[]claim{{"a", "j", false}}, false},
		"two leaders":            {[]claim{{"a", "j", true}, {"b", "j", true}}, false},
		"a leader and the next":  {[]claim{{"a", "j", true}, {"b", "j", false}}, false},
	} {
		var all Claims
		for _, c := range test.claims {
			all.Add(c.node, c.journal, c.throughout)
		}
		if got := all.Cover("j"); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
