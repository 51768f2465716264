package tools

import (
	"strings"
	"testing"
)

func TestPolicyArgumentsMeanWhatTheyLookLike(t *testing.T) {
	for line, accepted := range map[string]bool{
		"max-depth=1 max-depth=2":        true,
		"max-bytes=50 GB":                true,
		"key-weight=a: 10, b:3":          true,
		"key-weight=a:10 b:3":            false,
		"key-weight=a:10 key-weight=b:3": false,
		"filter=/type=paid refunded":     false,
		"key=/id require-fields":         false,
	} {
		if _, err := policyAction("change", "jobs", strings.Fields(line)); (err == nil) != accepted {
			t.Errorf("%s: got %v", line, err)
		}
	}
}
