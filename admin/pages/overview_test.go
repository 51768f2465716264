package pages

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
)

func TestAlertsAreGroupedAndLimited(t *testing.T) {
	p := &Pages{}
	alerts := []admin.Alert{{Grave: true, Kind: "node", Node: "n2", Text: "is dead"}, {Kind: admin.NotReady, Topic: "payments", Channel: "ledger"}}
	for i := range 8600 {
		alerts = append(alerts, admin.Alert{Kind: admin.NoConsumer, Topic: fmt.Sprint("t", i), Channel: "c"})
	}
	var shown []string
	for _, g := range p.alerts(alerts) {
		shown = append(shown, fmt.Sprintf("%s %d %d %s", g.Label, len(g.Alerts), g.More, g.Link))
	}
	want := "node 1 0 |not ready 1 0 |no consumer 8 8592 /channels?stuck=consumers"
	if got := strings.Join(shown, "|"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if p.alerts(nil) != nil {
		t.Error("got groups without any alert")
	}
}
