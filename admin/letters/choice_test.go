package letters

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
)

func TestStatusSaysWhetherANodeIsUnavailable(t *testing.T) {
	for _, c := range []struct {
		status int
		text   string
		want   bool
	}{
		{503, "any words", true},
		{409, "any words", true},
		{429, "any words", false},
		{0, "connection reset", true},
		{0, "answered 503 NO_QUORUM", true},
		{0, "answered 429 TOPIC_FULL", false},
	} {
		if got := isUnavailable(admin.NodeResult{Status: c.status, Text: c.text}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
