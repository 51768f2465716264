package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// The model sets no time by which an idle channel has to go, so this test looks.
func TestIdleChannelGoesOnlyAfterAWholeTimeWithoutDoubt(t *testing.T) {
	const begin = "mesh nodes=2; policy durability=disk relay=false channel-idle-delete=30s; create; publish count=2; publish node=2 count=3; wait for=20s"
	lines := strings.NewReplacer("; ", "\n").Replace
	for name, doubt := range map[string]string{
		"brief consumer at the first node":  "consume node=1 answer=ignore; wait for=100ms; close",
		"brief consumer at the second node": "consume node=2 answer=ignore; wait for=100ms; close",
		"long pause of the channel":         "pause channel=billing; wait for=50s; unpause channel=billing",
		"brief pause of the topic":          "pause; unpause",
		"restart":                           "stop node=2; start node=2",
		"dead node":                         "stop node=2 how=kill; wait for=50s; start node=2",
		"node that stops empty":             "empty channel=billing; stop node=2; wait for=50s; start node=2",
		"drained node":                      "drain node=2 wait=0s; await-drain",
		"split":                             "cut node=2; wait for=50s; heal",
	} {
		t.Run(name, func(t *testing.T) {
			byHand(t, lines(begin), func(w *world, take func(string)) {
				listed := func() bool {
					return strings.Contains(w.call(1, lookupPort, "GET /channels", "", "topic", "orders").text, "billing")
				}
				take(lines(doubt + "; wait for=28s"))
				if !listed() {
					t.Error("the channel went too early")
				}
				take("wait for=40s")
				if listed() {
					t.Error("the channel stays")
				}
				w.wantWaiting(t, "orders", "billing", 0)
			})
		})
	}
}

func TestConsumerAtAPassingSidecarKeepsAChannel(t *testing.T) {
	byHand(t, "mesh\npolicy relay=false channel-idle-delete=2m\ncreate\npublish\nwait for=100s", func(w *world, take func(string)) {
		sidecar := w.addSidecar()
		take(fmt.Sprintf("consume node=%d\nwait for=1s\nclose", sidecar.number))
		w.halt(sidecar)
		w.tell(func(m *model.Model) { m.Gone(sidecar.number) })
		take("wait for=110s")
		w.wantWaiting(t, "orders", "billing", 1)
		take("wait for=40s")
		w.wantWaiting(t, "orders", "billing", 0)
	})
}
