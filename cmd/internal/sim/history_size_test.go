package sim

import (
	"strings"
	"testing"
)

// The model lets retain-bytes remove any history, so this counts what is left.
func TestCopiesCountForRetainBytes(t *testing.T) {
	script, err := Parse(`mesh nodes=3
policy replicas=3 retain-bytes=52kB
wait for=10s
create
consume node=1
publish node=1 count=8 size=5000
wait for=2s
publish node=2 count=8 size=5000
wait for=2s
publish node=3 count=8 size=5000
wait for=5s`)
	if err != nil {
		t.Fatal(err)
	}
	var history string
	stalled := inWorld(t, script, nil, func(w *world) {
		for _, s := range script {
			verbs[s.Verb].take(w, s)
		}
		history = w.call(1, nsqdPort, "GET /messages", "", "topic", "orders", "from", "start", "until", "0s").text
	})
	if stalled != "" {
		t.Fatal(stalled)
	}
	if n := strings.Count(history, `"body"`); n < 8 || n > 10 || strings.Contains(history, "m0008") {
		t.Errorf("%d of 24 messages are retained, want about the newest 10", n)
	}
}
