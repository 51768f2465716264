package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestPagesShowDrainProgress(t *testing.T) {
	for name, test := range map[string]struct {
		drain              *api.Drain
		list, node, single []string
		hides              string
	}{
		"not at all": {nil, []string{"n1 10.0.0.1:4150 up"}, nil, []string{"4 messages must wait until it returns"}, "Drain progress"},
		"waiting": {&api.Drain{State: "waiting", ForMs: 61_000, Waiting: 3, InFlight: 1}, []string{"draining, 4 remaining"},
			[]string{"Draining. The node forwards publishes", "Duration 1 min", "Remaining 4 messages: 3 waiting, 1 in flight, 0 deferred", "Moved 0 messages"}, []string{"gives consumers time"}, "Problem"},
		"moving": {&api.Drain{State: "moving", Waiting: 1200, Moved: 34, MovedTo: map[string]int64{"n3": 4, "n2": 30}, Dropped: 1}, []string{"draining, 1,200 remaining"},
			[]string{"Moved 34 messages, 30 to n2, 4 to n3", "Dropped 1 message"}, []string{"The remaining messages are moving"}, "Problem"},
		"drained": {&api.Drain{State: "drained", Stay: true}, []string{"drained"}, []string{"The node forwards publishes to other nodes until"}, []string{"No messages remain."}, "Problem"},
		"failed": {&api.Drain{State: "failed", Deferred: 2, Error: "nobody takes them"}, []string{"drain failed"},
			[]string{"Draining failed: no other node", "Problem nobody takes them", "2 messages: 0 waiting"}, []string{"Draining failed"}, "no such"},
	} {
		t.Run(name, func(t *testing.T) {
			h := site(t, singleNode(fakeNode{"GET /vitals": map[string]any{"product": "1.0", "drain": test.drain}}), admin.AdminRole)
			for path, wants := range map[string][]string{"/nodes": test.list, "/nodes/n1": test.node, "/nodes/n1/drain": test.single} {
				text, _ := read(t, h, path)
				for _, want := range wants {
					if !strings.Contains(text, want) {
						t.Errorf("%s lacks %q:\n%s", path, want, text)
					}
				}
				if strings.Contains(text, test.hides) {
					t.Errorf("%s shows %q", path, test.hides)
				}
			}
			text, _ := read(t, h, "/")
			if alarmed := strings.Contains(text, "draining failed, 2 messages remaining"); alarmed != (name == "failed") {
				t.Errorf("an alert is %v", alarmed)
			}
		})
	}
}
