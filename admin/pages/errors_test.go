package pages

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestErrorsAreTextAndOnlyForThoseWhoMayConsume(t *testing.T) {
	failure := api.Failure{Worker: "pod-7", Reason: "requeued", Error: "<b>secret</b>\x1b", Count: 20, ID: "00000000000000a1", Attempt: 2, AgoMs: 3000}
	tally := api.FailureTally{Failure: failure, ByConnection: map[string]int64{failure.Worker: failure.Count}}
	node := singleNode(fakeNode{
		"GET /stats":          api.Stats{Health: "OK", Topics: []api.Topic{{Name: "orders", Channels: []api.Channel{{Name: "billing", RequeueCount: 40}}}}},
		"GET /channel/errors": api.Failures{Tallies: []api.FailureTally{tally, tally}},
		"GET /channel/traces": api.Traces{Traces: []api.Trace{
			{Fingerprint: "a", Reason: "requeued", Error: failure.Error, Text: "older"},
			{Fingerprint: "a", Reason: "requeued", Error: failure.Error, Text: "<b>secret\x07", Time: time.Unix(1, 0)},
			{Fingerprint: "b", Reason: "requeued", Error: "another", Text: "older"},
		}},
		"GET /nodes": withADeadNode()["GET /nodes"],
	})
	text, page := read(t, site(t, node, admin.AdminRole), "/topics/orders/billing")
	if !strings.Contains(text, `&lt;b&gt;secret&lt;/b&gt;\x1b `) || !strings.Contains(text, "pod-7 and no other client 40 ") || strings.Contains(page, "<b>secret") {
		t.Errorf("the page lacks the error, or has it as markup: %s", text)
	}
	if !strings.Contains(page, `<pre>&lt;b&gt;secret\a</pre>`) || strings.Contains(page, "<pre>older") {
		t.Errorf("the row must have only the latest example of its own trace: %s", text)
	}
	if text, page := read(t, site(t, node, admin.Viewer), "/topics/orders/billing"); strings.Contains(page, "secret") {
		t.Errorf("a viewer sees the error: %s", text)
	}
}

func TestAChannelsPageFetchesOnlyTheTracesOfItsRows(t *testing.T) {
	for shortError, want := range map[string][]string{"no order 17": {"no order 17"}, "": nil} {
		asked := make(chan []string, 1)
		read(t, site(t, singleNode(fakeNode{
			"GET /stats":          api.Stats{Health: "OK", Topics: []api.Topic{{Name: "orders", Channels: []api.Channel{{Name: "billing", RequeueCount: 1}}}}},
			"GET /channel/errors": api.Failures{Tallies: []api.FailureTally{{Failure: api.Failure{Reason: "requeued", Error: shortError, Count: 1}}}},
			"GET /channel/traces": func(req *http.Request) any {
				asked <- req.URL.Query()["error"]
				return api.Traces{}
			},
			"GET /nodes": withADeadNode()["GET /nodes"],
		}), admin.AdminRole), "/topics/orders/billing")
		close(asked)
		if got, hasAsked := <-asked; hasAsked != (want != nil) || !slices.Equal(got, want) {
			t.Errorf("for the error %q, the page has asked (%t) for the traces of %q", shortError, hasAsked, got)
		}
	}
}

func TestARowNamesTheNodesWhoseTracesAreMissing(t *testing.T) {
	for _, status := range []string{"dead", "left"} {
		node, found := withAnAbsentNode(status), lettersWith("refused")
		found.Messages[0].Letter.Topic = "orders"
		node["GET /messages/find"] = found
		text, _ := read(t, site(t, node, admin.AdminRole), "/dead-letters")
		if !strings.Contains(text, "may be missing: n2") {
			t.Errorf("n2 is %s, and the page says %s", status, text)
		}
	}
}

func TestTheTracesOfEveryChannelCanBeReached(t *testing.T) {
	var found api.Found
	for i := range tracedChannels + 1 {
		letter := &api.Letter{Topic: "orders", Channel: fmt.Sprint("c", i), Error: "refused"}
		found.Messages = append(found.Messages, api.FoundMessage{Topic: "dead", ID: fmt.Sprint(i), Letter: letter})
	}
	node := withADeadNode()
	node["GET /messages/find"], node["GET /channel/traces"] = found, api.Traces{Traces: []api.Trace{{Error: "refused", Text: "x"}}}
	h := site(t, node, admin.AdminRole)
	_, first := read(t, h, "/dead-letters")
	_, second := read(t, h, strings.TrimSuffix(pathOfLink(first, "Look for its traces"), "#traces"))
	if a, b := strings.Count(first, "<pre>"), strings.Count(second, "<pre>"); a != tracedChannels || b != a+1 || strings.Count(second, " open>") != 1 {
		t.Errorf("the pages have %d and %d traces, or no row is open", a, b)
	}
}

func TestASendBackWarnsOfDropOldestFirstAndOfACutErrorCalmly(t *testing.T) {
	cut := errtext.BriefError(strings.Repeat("refused ", 50))
	found := lettersWith(cut, cut)
	found.Messages[1].Places[0].State = api.InFlight // another warning
	rules := policy.Rules{{Pattern: "t", Policy: policy.Policy{"max-depth": "9", "when-full": "drop-oldest"}}}
	h := site(t, singleNode(fakeNode{"GET /messages/find": found, "GET /policy": map[string]any{"rules": rules}}), admin.AdminRole)
	text, page := read(t, h, "/dead-letters/send-back?group="+letters.GroupKey(&found.Messages[0]))
	if !strings.Contains(text, "letter? This may lose") || !strings.Contains(page, "<p>The error was cut") || pathOfLink(page, "View the traces") == "" {
		t.Errorf("the page says %s", text)
	}
}
