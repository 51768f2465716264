package node

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestLongDelaysNeedNodesThatKeepThem(t *testing.T) {
	const release12 = 17
	n := newNode(t, 1)
	for pattern, p := range map[string]policy.Policy{"reminders*": {"max-defer": "48h"}, "reminders-synced": {"durability": "fsync"}} {
		if _, err := n.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: pattern, Set: p}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		protocol       int32
		topic, channel string
		want           time.Duration
	}{
		{0, "orders", "billing", policy.LongestDefer},
		{0, "orders", "screen#ephemeral", time.Hour},
		{0, "orders#ephemeral", "", time.Hour},
		{release12, "orders", "", time.Hour},
		{0, "reminders", "", 48 * time.Hour},
		{release12, "reminders", "", time.Hour},
		{release12, "reminders-synced", "", 48 * time.Hour},
	} {
		n.mesh.lowestProtocol.Store(c.protocol)
		if got := n.DelayLimit(c.topic, c.channel, time.Hour); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
