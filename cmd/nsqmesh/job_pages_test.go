package main

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// submits sends the form of an action on a message to the pages of a node, and checks the page that follows.
func (o operator) submits(node int, kind, id, pattern string, fields ...string) {
	o.Helper()
	form := url.Values{"topic": {"t"}, "id": {id}, "back": {"/messages?topic=t&id=" + id}}
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	resp, err := http.PostForm("http://"+o.nodes[node].AdminHTTP+"/actions/"+kind, form)
	if err != nil {
		o.Fatal(err)
	}
	defer resp.Body.Close()
	if page, _ := io.ReadAll(resp.Body); !regexp.MustCompile("(?s)" + pattern).Match(page) {
		o.Fatalf("%s %q: the page lacks %s:\n%s", kind, fields, pattern, page)
	}
}

// job returns the one message that a search for a job of t finds.
func (o operator) job(id string) api.FoundMessage {
	o.Helper()
	all := o.found("message", "find", "t", "--id="+id)
	if len(all) != 1 {
		o.Fatalf("got %+v, want one message for %s", all, id)
	}
	return all[0]
}

func TestSupportFindsReschedulesAndCancelsAJob(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("t", "replace=/id dedupe=/event max-defer=30d max-attempts=1 dead-letter-topic=dead")
	o.run("channel", "create", "t/a")
	o.run("channel", "create", "t/b")
	events := 0
	schedule := func(id string) {
		events++
		o.post(0, "/pub?topic=t&defer=1800000", fmt.Sprintf(`{"id":%q,"event":%d,"to":"M\u00fcller"}`, id, events))
	}
	for _, id := range []string{"cart-171", "cart-17", "cart-17", "0123456789abcdef"} {
		schedule(id)
	}

	t.Log("the job is found, without other jobs and without its earlier versions")
	o.await(0, `(?s)job cart-17\n.*deferred in a .*due in .*"event": 3,`, "message", "find", "*", "--id=cart-17")
	o.says(0, "job 0123456789abcdef", "message", "find", "t", "--id=0123456789abcdef")
	o.says(0, "job cart-171", "message", "find", "t", `"event": 1, "to": "Müller"`)
	o.says(1, "no message matches", "message", "find", "t", "--id=cart")
	o.shows("/search?q=cart-17", `<ul class="inside"><li class="match"><a [^>]*>Job cart-17 of t: deferred [^\n]*<time[^\n]*</code></li></ul>`)
	o.shows("/messages?id=cart-17", `>Reschedule</a><a [^>]*>Cancel</a>`)

	t.Log("each node reschedules it in spite of dedupe, but only from its present message")
	for node := range o.nodes {
		old, hours := o.job("cart-17"), 24*(node+1)
		o.submits(node, "reschedule-job", old.ID, `rescheduled on node.*Job <bdi class="mono">cart-17<`, "due", fmt.Sprint(hours, "h"))
		now := o.job("cart-17")
		left := time.Duration(now.Places[1].LeftMs) * time.Millisecond
		if *now.Body != *old.Body || left.Round(time.Hour) != time.Duration(hours)*time.Hour {
			t.Errorf("got %s in %v, want %s in %d hours", *now.Body, left, *old.Body, hours)
		}
		o.submits(node, "reschedule-job", old.ID, "rescheduled meanwhile", "due", "1h")
		o.answers(now.Places[0].Address+"/reschedule?topic=t&defer=0&id="+old.ID, "", 409, "JOB_CHANGED")
	}
	seen := o.job("cart-17").ID
	o.submits(0, "reschedule-job", seen, "cannot be read", "due", "soon")
	o.submits(0, "reschedule-job", seen, "must not be in the past", "due", "yesterday")
	o.submits(0, "reschedule-job", seen, `Not done: [^<_]*max-defer.*value="in 31d"`, "due", "in 31d")
	schedule("cart-17")
	o.submits(0, "cancel-job", seen, "rescheduled meanwhile")

	t.Log("a channel that no longer has the job gets it again only after a warning")
	seen = o.job("cart-17").ID
	o.answers(o.job("cart-17").Places[0].Address+"/channel/waiting/drop?topic=t&channel=b&id="+seen, "", 200, `"messages":1`)
	o.submits(0, "reschedule-job", seen, "channel b, which may have finished it", "due", "2h")
	o.submits(0, "reschedule-job", seen, "rescheduled on node", "due", "2h", "consent", "reschedule-job")

	t.Log("a cancel holds for all channels, and a stale page does not undo it")
	seen = o.job("cart-17").ID
	o.submits(1, "cancel-job", seen, "cancelled on node2")
	o.submits(2, "reschedule-job", seen, "cancelled or rescheduled meanwhile", "due", "1h")
	o.says(1, "no message matches", "message", "find", "t", "--id=cart-17", "--state=deferred", "--state=waiting")
	o.says(0, "retained", "message", "find", "t", "--id=cart-17")
	o.shows("/events", `(?s)Cancel job.*t / cart-17.*Reschedule job`)

	t.Log("a job that runs is not rescheduled, and its dead letter is found by its id")
	o.post(0, "/pub?topic=t", `{"id":"now","event":"last"}`)
	o.await(0, "waiting in a", "message", "find", "t", "--id=now")
	waiting := o.job("now")
	worker := testkit.Dial(t, o.nodes[0].TCP)
	worker.Send("SUB t a\nRDY 1\n")
	held := worker.Message().ID
	o.submits(0, "reschedule-job", waiting.ID, "A consumer has the job now", "due", "1h")
	o.answers(waiting.Places[0].Address+"/reschedule?topic=t&defer=0&id="+waiting.ID, "", 409, "a consumer has it")
	worker.Send("RDY 0\nREQ " + held + " 0\n")
	o.await(0, "Dead-lettered by t / a", "message", "find", "t", "--id=now")
}
