package metrics

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
)

func TestUnmetMembersCountAsDeadUnlessTheMeshIsStarting(t *testing.T) {
	type list = []gossip.Member
	up := gossip.Member{Status: gossip.Alive}
	unseen := gossip.Member{Status: gossip.Dead, Since: time.Now()}
	seen := gossip.Member{Status: gossip.Dead, Since: time.Now(), SeenDead: true}
	overdue := gossip.Member{Status: gossip.Dead, Since: time.Now().Add(-startGrace)}
	for name, test := range map[string]struct {
		met, unmet list
		want       int
	}{
		"the first node of a start":  {list{up}, list{unseen, unseen}, 0},
		"the others do not come":     {list{up}, list{overdue, overdue}, 2},
		"one was dead before":        {list{up}, list{unseen, seen}, 1},
		"most nodes are back":        {list{up, up}, list{unseen}, 1},
		"sidecars make no majority":  {list{up, {Status: gossip.Alive, Sidecar: true}}, list{unseen, unseen}, 0},
		"nobody saw a sidecar's end": {list{up}, list{{Status: gossip.Dead, Sidecar: true}}, 0},
		"a sidecar was dead before":  {list{up}, list{{Status: gossip.Dead, Sidecar: true, SeenDead: true}}, 1},
	} {
		if got := (Mesh{Members: test.met, Unmet: test.unmet}).unmetDead(); got != test.want {
			t.Errorf("%s: got %d dead members, want %d", name, got, test.want)
		}
	}
}
