package sim

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// The model owes an ephemeral channel nothing, and lets a broadcast store more than it must. So these tests count.

const liveChannel = "live#ephemeral"

func TestBroadcastGivesItsFirstListenerAllAndKeepsWhatIsUnfinished(t *testing.T) {
	for name, c := range map[string]struct {
		listener        string
		delivered, left int
	}{
		"it finishes all":               {"node=1", 7, 0},
		"it finishes at another node":   {"node=2", 7, 0},
		"it finishes none":              {"node=1 answer=ignore", 7, 4},
		"it finishes none at the other": {"node=2 answer=ignore", 7, 4},
	} {
		t.Run(name, func(t *testing.T) {
			script, err := Parse(strings.ReplaceAll("mesh nodes=2; publish count=4; consume ready=10 channel="+liveChannel+" "+c.listener+
				"; wait for=3s; publish count=3; wait for=3s; close; wait; stop how=power-cut; start; wait", ";", "\n"))
			must(err)
			holdsWith(t, script, func(w *world) {
				w.wantWaiting(t, "orders", "", c.left)
				w.tell(func(m *model.Model) {
					if got := m.Tally("orders", liveChannel).Delivered; got != c.delivered {
						t.Errorf("the listener got %d messages, want %d", got, c.delivered)
					}
				})
			})
		})
	}
}

func TestBroadcastKeepsWhatItCannotRemove(t *testing.T) {
	script, err := Parse("mesh\npublish count=4\nwait\ndisk fault=writes\nconsume channel=" + liveChannel + "\nwait\nclose")
	must(err)
	const warning = "failed to remove the messages that an ephemeral channel has finished"
	if r := try(t, script); r.promise != "" || !strings.Contains(r.trace.String(), warning) {
		t.Errorf("want the warning %q and no breach, got %q; the trace is in %s", warning, r.how, r.save(t))
	}
}
