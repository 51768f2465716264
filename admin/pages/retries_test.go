package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestPagesSayHowLongAMessageIsRetried(t *testing.T) {
	orders := api.Topic{Name: "orders", Channels: []api.Channel{{Name: "mail"}}}
	h := site(t, singleNode(fakeNode{
		"GET /stats": api.Stats{Health: "OK", Topics: []api.Topic{orders}},
		"GET /policy": api.Policies{Rules: []api.PolicyRule{
			{Pattern: "orders*", Policy: map[string]string{"max-attempts": "5", "retry-delay": "15m..2h"}},
			{Pattern: "orders:mail", Policy: map[string]string{"retry-delay": "1m"}},
		}},
	}), admin.AdminRole)
	for path, want := range map[string]string{
		"/topics/orders": "4 hours", "/topics/orders/mail": "4 minutes", "/policies": "4 minutes",
	} {
		if text, _ := read(t, h, path); !strings.Contains(text, "retried for about "+want) {
			t.Errorf("%s does not say %q: %s", path, want, text)
		}
	}
}
