package sim

import (
	"strings"
	"testing"
)

// The model lets retain-bytes and wrong clocks remove any history, so these tests count what is left.

// historyAfter takes the steps of a script, and returns the retained messages as the first node lists them.
func historyAfter(t *testing.T, steps string) (history string, messages int) {
	t.Helper()
	script, err := Parse(strings.ReplaceAll(steps, "; ", "\n"))
	if err != nil {
		t.Fatal(err)
	}
	stalled := inWorld(t, script, nil, func(w *world) {
		for _, s := range script {
			verbs[s.Verb].take(w, s)
		}
		history = w.call(1, nsqdPort, "GET /messages", "", "topic", "orders", "from", "start").text
	})
	if stalled != "" {
		t.Fatal(stalled)
	}
	return history, strings.Count(history, `"body"`)
}

func TestCopiesCountForRetainBytes(t *testing.T) {
	history, n := historyAfter(t, `mesh nodes=3; policy replicas=3 retain-bytes=52kB; wait for=10s; create; consume node=1
publish node=1 count=8 size=5000; wait for=2s
publish node=2 count=8 size=5000; wait for=2s
publish node=3 count=8 size=5000; wait for=5s`)
	if n < 8 || n > 10 || strings.Contains(history, "m0008") {
		t.Errorf("%d of 24 messages are retained, want about the newest 10", n)
	}
}

func TestNoClockRemovesHistory(t *testing.T) {
	const (
		begin   = "mesh nodes=2; policy durability=fsync retain=1m; create; consume node=1; wait for=1s; "
		publish = "publish node=2 count=5; wait for=2s; "
	)
	restartWith := func(clock string) string {
		return "stop node=2; clock node=2 ahead=" + clock + "; start node=2; wait for=2s; "
	}
	for name, steps := range map[string]string{
		"it is set forward":          publish + "clock node=2 ahead=24h; wait for=20s; clock node=2 ahead=0s; ",
		"all are set forward":        publish + "clock node=1 ahead=24h; clock node=2 ahead=24h; ",
		"it is ahead from the start": publish + restartWith("24h"),
		"the other node is down":     publish + "stop node=1 how=kill; " + restartWith("24h") + "wait for=10s; start node=1; ",
		"it was behind":              restartWith("-24h") + publish + restartWith("0s"),
	} {
		t.Run(name, func(t *testing.T) {
			for wait, want := range map[string]int{"10s": 5, "90s": 0} {
				if history, n := historyAfter(t, begin+steps+"wait for="+wait); n != want {
					t.Errorf("after %s, %d messages are retained, want %d: %s", wait, n, want, history)
				}
			}
		})
	}
}
