package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestKeysAreTextAndOnlyForThoseWhoMayConsume(t *testing.T) {
	node := singleNode(fakeNode{
		"GET /stats": api.Stats{Health: "OK", Topics: []api.Topic{{Name: "orders", Duplicates: 12, WithoutID: 3, Channels: []api.Channel{
			{Name: "billing", Depth: 40, InFlight: 1, Keys: &api.Keys{Keys: 1, Behind: 40, WithoutKey: 2}},
		}}}},
		"GET /channel/keys": api.LongestKeys{Keys: []api.Key{{Key: "<b>secret</b>", Waiting: 40, InFlight: 1, Attempts: 4, ID: "00000000000000a1"}}},
	})
	text, page := read(t, site(t, node, admin.AdminRole), "/topics/orders/billing")
	for _, want := range []string{"&lt;b&gt;secret", "1 in flight, 4 attempts so far 00000000000000a1", "Only the key", "2 messages had no key"} {
		if !strings.Contains(text, want) || strings.Contains(page, "<b>secret") {
			t.Errorf("the page lacks %q, or has the key as markup: %s", want, text)
		}
	}
	viewer := site(t, node, admin.Viewer)
	if text, page := read(t, viewer, "/topics/orders/billing"); strings.Contains(page, "secret") || !strings.Contains(text, "40 messages waiting behind others of the same key Only users who may") {
		t.Errorf("a viewer sees the key, or not that messages wait: %s", text)
	}
	if text, _ := read(t, viewer, "/topics/orders"); !strings.Contains(text, "Duplicates 12 left out; 3 messages had no id") {
		t.Errorf("the topic does not count its duplicates: %s", text)
	}
}
