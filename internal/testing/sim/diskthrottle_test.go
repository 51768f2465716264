package sim

import (
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestSlowDiskLeadsOnlyWhileItsMessagesBelongThere(t *testing.T) {
	long(t)
	byHand(t, "mesh nodes=3\npolicy replicas=3 max-depth=100 when-full=drop-oldest\ncreate\nwait for=12s", func(w *world, take func(string)) {
		wantLeader := func(when string, want bool) {
			t.Helper()
			var has api.Journals
			w.call(3, nsqdPort, "GET /journals", "").into(&has)
			if got := slices.ContainsFunc(has.Journals, func(j api.Journal) bool { return j.Role == "leader" }); got != want {
				t.Errorf("%s the slow node leads: %t, want %t", when, got, want)
			}
			if !strings.Contains(w.get(3, nsqdPort, "/metrics"), "\nnsqmesh_disk_slow 1") {
				t.Errorf("%s the slow node does not warn", when)
			}
		}
		take("throttle node=3 sync=300ms\npublish node=3\nwait for=20s\nawait-progress")
		wantLeader("with drop-oldest", true)
		take("policy replicas=3\nwait for=15s")
		wantLeader("without it", false)
		take("policy replicas=3 relay=false\nwait for=15s")
		wantLeader("without the relay", true)
	})
}

func TestSlowDiskMayLeadOnlyWhileItIsIdle(t *testing.T) {
	long(t)
	// obstacleToProgress publishes to events, which leaves a disk idle only if that topic is in memory.
	byHand(t, "mesh nodes=3 durability=memory\npolicy replicas=3\ncreate\ncreate topic=events\nwait for=12s", func(w *world, take func(string)) {
		wantObstacle := func(when, want string) {
			t.Helper()
			if got, _, _ := strings.Cut(w.obstacleToProgress("events"), " journal "); got != want {
				t.Errorf("%s the obstacle is %q, want %q", when, got, want)
			}
		}
		take("throttle node=3 sync=600ms\nwait for=29s")
		wantObstacle("before the disk counts as idle,", "node3 still leads")
		take("wait for=2s")
		wantObstacle("with an idle disk,", "")
		take("publish node=3")
		wantObstacle("after a slow sync,", "node3 still leads")
		take("wait for=20s")
		wantObstacle("once the node has tested its disk,", "")
		if take("wait for=1m"); w.nodes[3].disk.isIdle() {
			t.Error("a disk that is known to be slow counts as idle")
		}
	})
}
