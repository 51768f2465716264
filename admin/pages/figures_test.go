package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestTheCountOfDeadLettersLeadsToThemIfTheUserMayReadThem(t *testing.T) {
	billing := api.Channel{Name: "billing"}
	billing.Lost.DeadLettered = 83
	node := singleNode(fakeNode{"GET /stats": api.Stats{Health: "OK", Topics: []api.Topic{{Name: "orders", Channels: []api.Channel{billing}}}}})
	for path, want := range map[string]string{
		"/topics/orders/billing": "/dead-letters?channel=billing&topic=orders", "/topics/orders": "/dead-letters?topic=orders",
	} {
		if _, page := read(t, site(t, node, admin.AdminRole), path); pathOfLink(page, "83<") != want {
			t.Errorf("%s links to %q", path, pathOfLink(page, "83<"))
		}
		if text, page := read(t, site(t, node, admin.Viewer), path); !strings.Contains(text, "Dead-lettered 83") || pathOfLink(page, "83<") != "" {
			t.Errorf("%s lacks the count for a viewer, or has a link that she cannot follow", path)
		}
	}
}

func TestOnlyATopicOfResultsInvitesNoConsumer(t *testing.T) {
	for _, c := range []struct {
		settings policy.Policy
		invites  bool
	}{
		{policy.Policy{"replace": "/id", "alert-depth": "0"}, false},
		{policy.Policy{"replace": "/id", "alert-depth": "10"}, true},
		{policy.Policy{"replace": "/id"}, true},
		{policy.Policy{"alert-depth": "0"}, true},
	} {
		text, _ := read(t, withPolicy(t, c.settings, nil), "/topics/orders")
		if strings.Contains(text, "until a consumer subscribes") != c.invites || strings.Contains(text, "A consumer would erase") == c.invites {
			t.Errorf("under %v the page says %s", c.settings, text)
		}
	}
}
