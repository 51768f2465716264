package tomlfile

import (
	"strings"
	"testing"
)

func TestPoliciesThatExcludeEachOtherAreRefused(t *testing.T) {
	_, wrong := Policies(map[string]any{"jobs*": map[string]any{"replace": "/id"}, "*.eu": map[string]any{"key": "/shop"}})
	if len(wrong) != 1 || !strings.Contains(wrong[0].Text, "for jobs*.eu, replace cannot go with key") {
		t.Errorf("got %v", wrong)
	}
}
