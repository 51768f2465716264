package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestErrorsAreTextAndOnlyForThoseWhoMayConsume(t *testing.T) {
	failure := api.Failure{Worker: "pod-7", Reason: "requeued", Error: "<b>secret</b>\x1b", Count: 20, ID: "00000000000000a1", Attempt: 2, AgoMs: 3000}
	node := singleNode(fakeNode{
		"GET /stats":          api.Stats{Health: "OK", Topics: []api.Topic{{Name: "orders", Channels: []api.Channel{{Name: "billing", RequeueCount: 40}}}}},
		"GET /channel/errors": api.Failures{Errors: []api.Failure{failure, failure}},
	})
	text, page := read(t, site(t, node, admin.AdminRole), "/topics/orders/billing")
	if !strings.Contains(text, `&lt;b&gt;secret&lt;/b&gt;\x1b pod-7 40 `) || strings.Contains(page, "<b>secret") {
		t.Errorf("the page lacks the error, or has it as markup: %s", text)
	}
	if text, page := read(t, site(t, node, admin.Viewer), "/topics/orders/billing"); strings.Contains(page, "secret") {
		t.Errorf("a viewer sees the error: %s", text)
	}
}
