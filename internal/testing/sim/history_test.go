package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// The model lets retain-bytes remove any history and sets no time for an expiry, so these tests count what is left.

// historyAfter takes the steps of a script, and returns the retained messages as the first node lists them.
func historyAfter(t *testing.T, steps string, args ...string) (history string, messages int) {
	t.Helper()
	script, err := Parse(strings.ReplaceAll(steps, "; ", "\n"))
	if err != nil {
		t.Fatal(err)
	}
	stalled := inWorld(t, script, nil, func(w *world) {
		for _, s := range script {
			verbs[s.Verb].take(w, s)
		}
		history = w.call(1, nsqdPort, "GET /messages", "", append(args, "topic", "orders", "from", "start")...).text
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

func TestReplayAmongManyPoliciesKnowsWhatADeadNodeHasReplicated(t *testing.T) {
	script := "mesh nodes=3\n"
	for i := range 100 {
		script += fmt.Sprintf("configure node=0 topic=customer%050d replicas=3\n", i)
	}
	script += "policy topic=o* replicas=3 retain=1h\npolicy topic=late retain=1h\ncreate\ncreate topic=late\nwait"
	byHand(t, script, func(w *world, take func(string)) {
		take("publish node=3\npublish node=3 topic=late\nwait\nstop node=3 how=kill\npolicy topic=late replicas=3 retain=1h\nwait")
		for topic, wantFailure := range map[string]bool{"orders": false, "late": true} {
			var replay api.Replay
			a := w.call(1, nsqdPort, "POST /channel/replay", "", "topic", topic, "channel", "billing", "from", "start")
			if !a.into(&replay) || strings.Contains(a.text, "replay again") != wantFailure {
				t.Errorf("the replay of %s got %s", topic, a.text)
			}
		}
	})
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
		"it is set forward":               publish + "clock node=2 ahead=24h; wait for=20s; clock node=2 ahead=0s; ",
		"all are set forward":             publish + "clock node=1 ahead=24h; clock node=2 ahead=24h; ",
		"it is ahead from the start":      publish + restartWith("24h"),
		"the other node is down":          publish + "stop node=1 how=kill; " + restartWith("24h") + "wait for=10s; start node=1; ",
		"it was behind":                   restartWith("-24h") + publish + restartWith("0s"),
		"all are set forward twice":       publish + "clock node=1 ahead=1h; clock node=2 ahead=1h; wait for=2s; clock node=1 ahead=2h; clock node=2 ahead=2h; ",
		"all restart after it was behind": restartWith("-24h") + publish + restartWith("0s") + "stop node=1 how=kill; " + restartWith("0s") + "start node=1; ",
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

func TestSlowClocksHoldBackOnlyTheirOwnMessages(t *testing.T) {
	for name, mesh := range map[string]string{
		"one of two":   "mesh nodes=2; clock node=2 ahead=-1h; ",
		"two of three": "mesh nodes=3; clock node=2 ahead=-1h; clock node=3 ahead=-10m; ",
	} {
		history, n := historyAfter(t, mesh+"policy retain=10s; create; consume; wait for=3s; publish count=5; wait for=15s")
		if n != 0 {
			t.Errorf("%s: %d expired messages are retained: %s", name, n, history)
		}
	}
}

func TestHistoryOfASlowClockSurvivesAFailover(t *testing.T) {
	const steps = "mesh nodes=3; clock node=2 ahead=-1h; policy replicas=3 retain=1m key=topic home=node2; create; consume; " +
		"wait for=10s; publish node=2 count=5; wait for=2s; stop node=2 how=kill; "
	for wait, want := range map[string]int{"30s": 5, "70s": 0} {
		if history, n := historyAfter(t, steps+"wait for="+wait); n != want {
			t.Errorf("after %s, %d messages are retained, want %d: %s", wait, n, want, history)
		}
	}
}

func TestDowntimeOfALoneNodeRemovesNoHistory(t *testing.T) {
	const steps = "mesh; policy retain=1m; create; consume; publish count=5; wait for=2s; stop; clock ahead=24h; start; publish count=1; wait for=2s; stop; start; "
	for wait, want := range map[string]int{"10s": 6, "90s": 0} {
		if history, n := historyAfter(t, steps+"wait for="+wait); n != want {
			t.Errorf("after %s, %d messages are retained, want %d: %s", wait, n, want, history)
		}
	}
}

func TestOddTimestampCostsNoNewerHistory(t *testing.T) {
	history, _ := historyAfter(t, `mesh nodes=3; policy replicas=3 retain-bytes=52kB; wait for=10s; create; consume node=1
clock node=2 ahead=24h; publish node=2 count=1; wait for=2s; clock node=2 ahead=0s
publish node=2 count=8 size=5000; wait for=2s
publish node=3 count=8 size=5000; wait for=5s`)
	if !strings.Contains(history, "m0011") {
		t.Error("newer messages were removed before older ones")
	}
}

func TestDrainedHistoryCountsForRetainBytes(t *testing.T) {
	history, n := historyAfter(t, `mesh nodes=2; policy retain-bytes=52kB; create; consume node=1; wait for=1s
publish node=2 count=8 size=5000; wait for=2s
publish node=1 count=8 size=5000; wait for=2s
drain node=2 then=leave; wait for=5s`)
	if n < 8 || n > 10 || !strings.Contains(history, "m0010") {
		t.Errorf("%d of 16 messages are retained, want about the newest 10", n)
	}
}

func TestOddTimestampEndsNoRead(t *testing.T) {
	const steps = "mesh; policy retain=1h; create; consume; clock ahead=24h; publish count=2; clock ahead=0s; publish count=5; wait for=1s"
	if history, n := historyAfter(t, steps, "until", "0s"); n != 5 {
		t.Errorf("%d messages were published until now, want 5: %s", n, history)
	}
}
