package standing

import (
	"strings"
	"testing"
)

func TestOnlyAGoodbyeMakesAnAbsentMemberStopped(t *testing.T) {
	for status, want := range map[string]map[bool]Standing{
		"alive":   {false: Up, true: Up},
		"suspect": {false: Up, true: Up},
		"left":    {false: Stopped, true: StoppedEmpty},
		"dead":    {false: Lost, true: Lost},
		"unknown": {false: Lost, true: Lost},
	} {
		for empty, standing := range want {
			if got := Of(status, empty); got != standing || got.IsStopped() != (status == "left") {
				t.Errorf("%s, empty: %t; got %d, stopped: %t", status, empty, got, got.IsStopped())
			}
		}
	}
}

func TestWhoseAbsenceHasEachEffect(t *testing.T) {
	const (
		lost    = "lost node, lost sidecar, lost idle sidecar"
		stopped = "stopped node, stopped sidecar, stopped idle sidecar"
	)
	for effect, want := range map[Effects]string{
		FailsCheck:        "lost node",
		FailsStrictCheck:  "lost node, stopped node",
		FailsCounts:       "lost node, lost sidecar",
		FailsActions:      lost,
		MayHoldMessages:   lost + ", " + stopped,
		DelaysBackups:     "lost node, stopped node",
		DelaysIdleDeletes: lost + ", " + stopped + ", empty node",
		AlertsAsStopped:   stopped,
		AlertsAsDead:      lost,
		AlertsUnseen:      "lost node",
	} {
		var members []string
		for i, name := range []string{Lost: "lost", Stopped: "stopped", StoppedEmpty: "empty", Up: "live"} {
			add := func(kind string, effects Effects) {
				if effects.Has(effect) {
					members = append(members, name+" "+kind)
				}
			}
			add("node", Standing(i).Effects(false))
			add("sidecar", Standing(i).Effects(true))
			add("idle sidecar", Standing(i).EffectsOfIdleSidecar())
		}
		if got := strings.Join(members, ", "); got != want {
			t.Errorf("effect %#b comes from: %s; want: %s", effect, got, want)
		}
	}
}
