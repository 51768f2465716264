package sim

import (
	"testing"
	"time"
)

// The model sets no time for an operator's calls, so this one looks at the virtual clock itself.
func TestChangesWaitOnceForANodeThatHangs(t *testing.T) {
	script, err := Parse("mesh nodes=3\ncreate\nwait for=6s\ncut node=3\npause channel=billing\ndelete channel=billing\ndelete")
	if err != nil {
		t.Fatal(err)
	}
	var took time.Duration
	if stalled := inWorld(t, script, nil, func(w *world) {
		for _, s := range script {
			began := time.Now()
			if verbs[s.Verb].take(w, s); s.Verb == "pause" || s.Verb == "delete" {
				took += time.Since(began)
			}
		}
	}); stalled != "" {
		t.Fatal(stalled)
	}
	if took.Round(time.Second) != time.Second {
		t.Errorf("three changes took %v of virtual time, want the one second of the first", took)
	}
}
