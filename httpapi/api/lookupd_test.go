package api

import "testing"

func TestOnlyLiveAndSuspectMembersArePresent(t *testing.T) {
	for status, want := range map[string]bool{"alive": true, "suspect": true, "dead": false, "left": false, "unknown": false} {
		if m := (Member{Status: status}); m.Present() != want {
			t.Errorf("%s: got %t", status, m.Present())
		}
	}
}
