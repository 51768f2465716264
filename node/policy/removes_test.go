package policy

import (
	"slices"
	"testing"
)

func TestRemovingSparesOnlyKnownHarmlessSettings(t *testing.T) {
	p := Policy{"replicas": "3", "message-ttl": "1s", "max-depth": "1", "of-a-later-release": "1"}
	if got := p.Removing(); !slices.Equal(got, []string{"max-depth", "message-ttl", "of-a-later-release"}) {
		t.Errorf("got %q", got)
	}
}
