package commands

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestOnlyPoliciesThatAskForSafetyAreWaitedFor(t *testing.T) {
	for name, c := range map[string]struct {
		set   policy.Policy
		waits bool
	}{
		"another setting": {policy.Policy{"max-attempts": "5"}, false},
		"memory":          {policy.Policy{"durability": "memory"}, false},
		"disk":            {policy.Policy{"durability": "disk"}, true},
		"fsync":           {policy.Policy{"durability": "fsync"}, true}, // a wider pattern may have memory
		"replicas":        {policy.Policy{"replicas": "3"}, true},
	} {
		if asks, raises := safetyOf(c.set) != 0, mayRaise(api.PolicyChange{After: c.set}); asks != c.waits || raises != c.waits {
			t.Errorf("%s: asks for safety: %v; may raise it: %v; want %v", name, asks, raises, c.waits)
		}
	}
}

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
