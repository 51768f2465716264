package commands

import (
	"strings"
	"testing"
)

func TestDoubtfulPolicyArgumentsAreTakenWithAWarning(t *testing.T) {
	for line, want := range map[string]struct {
		value  string
		doubts int
	}{
		"max-depth=1 max-depth=2":        {"2", 0},
		"max-bytes=50 GB":                {"50 GB", 0},
		"key-weight=a: 10, b:3":          {"a: 10, b:3", 0},
		"key-weight=a:10 b:3":            {"a:10 b:3", 1},
		"key-weight=a:10 key-weight=b:3": {"b:3", 1},
		"filter=/city=New York":          {"/city=New York", 1},
		"key=/id require-fields":         {"/id require-fields", 1},
	} {
		name, _, _ := strings.Cut(line, "=")
		act, doubts, err := policyAction("change", "jobs", strings.Fields(line))
		if err != nil || act.Policy[name] != want.value || len(doubts) != want.doubts {
			t.Errorf("%s: got %v, %q and %v", line, act.Policy, doubts, err)
		}
	}
}
