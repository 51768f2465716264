package pages

import (
	"encoding/json"
	"fmt"
	"slices"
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

func TestOverviewBeginsWithTotalsAndOffersTheRemediesThatAUserMayApply(t *testing.T) {
	node := singleNode(fakeNode{"GET /stats": json.RawMessage(`{"health": "OK", "topics": [{"topic_name": "orders",
		"channels": [{"channel_name": "billing", "depth": 5000, "paused": true}, {"channel_name": "idle", "depth": 5000}]}]}`)})
	text, page := read(t, site(t, node, admin.AdminRole), "/")
	if totals := strings.Index(text, "Depth 10,000"); totals < 0 || totals > strings.Index(text, "Needs attention") {
		t.Errorf("the totals do not come first: %s", text)
	}
	if !strings.Contains(page, "/actions/unpause-channel?") || strings.Contains(page, "/actions/delete") {
		t.Errorf("want a button to unpause, and none to delete: %s", page)
	}
	if _, page := read(t, site(t, node, admin.Viewer), "/"); strings.Contains(page, "/actions/") {
		t.Errorf("a viewer is offered an action: %s", page)
	}
}

func TestFurtherAlertsLeadToTheListOfTheirSubjects(t *testing.T) {
	for want, alert := range map[string]admin.Alert{
		"/channels?stuck=depth": {Kind: admin.Deep, Topic: "orders", Channel: "billing"},
		"/topics":               {Kind: admin.NoHome, Topic: "orders"},
		"/nodes?sort=status":    {Kind: "disk", Node: "n1"},
	} {
		groups := new(Pages).alerts(slices.Repeat([]admin.Alert{alert}, overviewAlerts+1))
		if got := groups[0].Link; got != want {
			t.Errorf("further alerts of the kind %s lead to %s, want %s", alert.Kind, got, want)
		}
	}
}

func TestPagesWithNumbersNameAJournalWithoutALeader(t *testing.T) {
	node := singleNode(fakeNode{"GET /stats": json.RawMessage(`{"health": "OK", "journals": [{"journal": "j"}],
		"topics": [{"topic_name": "orders", "channels": [{"channel_name": "billing"}]}]}`), "GET /messages/find": json.RawMessage("{}")})
	for _, path := range []string{"/", "/topics", "/channels", "/topics/orders", "/topics/orders/billing", "/messages?topic=orders"} {
		if text, _ := read(t, site(t, node, admin.AdminRole), path); !strings.Contains(text, "may lack messages: journal j has no leader") {
			t.Errorf("%s does not name the gap: %s", path, text)
		}
	}
}
