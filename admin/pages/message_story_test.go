package pages

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
)

const (
	failedID = "00000000000000a1"
	letterID = "00000000000000d1"
)

func failedAttempts(errors ...string) (all []api.Attempt) {
	for i, text := range errors {
		all = append(all, api.Attempt{Topic: "orders", Channel: "billing", Number: i + 1, Outcome: api.AttemptRequeued, Error: text})
	}
	return all
}

// foundLetter returns the dead letter of some attempts, which has the error of the last one.
func foundLetter(attempts []api.Attempt) api.Found {
	last := attempts[len(attempts)-1]
	return api.Found{Messages: []api.FoundMessage{{
		Topic: "dead", ID: letterID, Body: new("x"), Attempts: attempts, Places: []api.Location{{Node: "n1", State: api.Waiting}},
		Letter: &api.Letter{Topic: "orders", Channel: "billing", OriginalID: failedID, Attempts: last.Number, Error: last.Error},
	}}}
}

func withTraces(found api.Found, traces any) fakeNode {
	return singleNode(fakeNode{"GET /messages/find": found, "GET /channel/traces": traces, "GET /nodes": withADeadNode()["GET /nodes"]})
}

func TestAJobsPageShowsItsErrorOnceAndItsOwnTrace(t *testing.T) {
	const failure = `<b>boom</b>\n    at bill (bill.js:3:9)`
	attempts := failedAttempts(failure, failure, failure)
	traces := api.Traces{Traces: []api.Trace{
		{Fingerprint: "a", Error: failure, ID: "00000000000000b2", Text: "of another job"},
		{Fingerprint: "b", Error: failure, ID: failedID, Text: "<i>its own"},
	}}
	waiting := api.FoundMessage{Topic: "orders", ID: failedID, Body: new("x"), Attempts: attempts, Places: []api.Location{{Channel: "billing", State: api.Deferred}}}
	for name, c := range map[string]struct {
		id    string
		found api.Found
	}{
		"a dead letter":           {letterID, foundLetter(attempts)},
		"a job before its retry":  {"order-17", api.Found{Messages: []api.FoundMessage{waiting}}},
		"a job that is long gone": {failedID, api.Found{Attempts: attempts}},
	} {
		text, page := read(t, site(t, withTraces(c.found, traces), admin.AdminRole), "/messages?id="+c.id)
		if strings.Count(page, "boom") != 1 || strings.Count(page, "bill.js") != 1 || !strings.Contains(text, "Attempts 1 to 3 in orders/billing failed with: &lt;b&gt;boom") {
			t.Errorf("%s: the error must stand once, as text: %s", name, text)
		}
		if !strings.Contains(page, "<pre>&lt;i&gt;its own</pre>") || strings.Contains(text, "another") || !strings.Contains(text, "Attempt 2 in billing at") {
			t.Errorf("%s: it must have all attempts, and only its own trace: %s", name, text)
		}
	}
}

func TestAJobsPageSaysIfItHasNoTraceOfItsOwn(t *testing.T) {
	for want, trace := range map[string]api.Trace{
		"from another message": {Error: "no order 18", ID: "00000000000000b2", Text: "x"},
		"No trace was found":   {Error: "another error", ID: failedID, Text: "x"},
	} {
		node := withTraces(foundLetter(failedAttempts("no order 17")), api.Traces{Traces: []api.Trace{trace}})
		if text, _ := read(t, site(t, node, admin.AdminRole), "/messages?id="+letterID); !strings.Contains(text, want) {
			t.Errorf("the page lacks %q: %s", want, text)
		}
	}
}

func TestAJobsPageHidesNoDifferenceBetweenItsErrors(t *testing.T) {
	late := func(cause string) string {
		return errtext.BriefError(strings.Repeat("call ", 30) + cause + strings.Repeat(" more", 30))
	}
	attempts := failedAttempts(`slow 31ms\n  at pay`, "no answer in time", late("declined"), late("expired"), `slow 52ms\n  at pay`)
	attempts[1].Outcome = api.AttemptTimedOut
	text, _ := read(t, site(t, withTraces(foundLetter(attempts), api.Traces{}), admin.AdminRole), "/messages?id="+letterID)
	for _, want := range []string{
		"Attempts 1 and 5 in orders/billing failed with errors like: slow 52ms", ": slow 31ms", "at pay", ": no answer in time",
		"Attempt 3 in orders/billing failed", "declined", "expired",
	} {
		if n := strings.Count(text, want); n != 1 {
			t.Errorf("%q stands %d times in: %s", want, n, text)
		}
	}
}

func TestAJobsPageShowsTheNumbersInWhichItsErrorsDiffer(t *testing.T) {
	attempts := failedAttempts(`charge failed\nupstream returned 503\n  at pay (pay.js:10:3)`, `charge failed\nupstream returned 402\n  at pay (pay.js:55:3)`)
	text, _ := read(t, site(t, withTraces(foundLetter(attempts), api.Traces{}), admin.AdminRole), "/messages?id="+letterID)
	for _, want := range []string{"charge failed", "returned 503", "pay.js:10", "returned 402", "pay.js:55"} {
		if n := strings.Count(text, want); n != 1 {
			t.Errorf("%q stands %d times in: %s", want, n, text)
		}
	}
}

func TestAListLinksToTracesAndFetchesNone(t *testing.T) {
	var requests atomic.Int32
	h := site(t, withTraces(foundLetter(failedAttempts("boom")), func(*http.Request) any {
		requests.Add(1)
		return api.Traces{Traces: []api.Trace{{Error: "boom", ID: failedID, Text: "whole"}}}
	}), admin.AdminRole)
	_, list := read(t, h, "/messages?topic=dead")
	if requests.Load() > 0 {
		t.Error("the list has asked for traces")
	}
	if text, page := read(t, h, pathOfLink(list, "Look for its traces")); !strings.Contains(page, "<pre>whole") {
		t.Errorf("the link leads to %s", text)
	}
}
