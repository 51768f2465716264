package server

import (
	"encoding/json"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func tracesAt(t *testing.T, address string) []api.Trace {
	t.Helper()
	var got api.Traces
	noError(t, json.Unmarshal([]byte(wantAnswer(t, "", "GET", address+"/channel/traces?topic=jobs&channel=c", http.StatusOK)), &got))
	return got.Traces
}

func TestATraceGoesToItsWorkersNode(t *testing.T) {
	t.Parallel()
	a, b := startWith(t, nil, func(*Options) {})
	atA, atB := a.Addresses().HTTP, b.Addresses().HTTP
	long := "Traceback:\n" + strings.Repeat("  File \"a.py\"\n", 1000) + "KeyError"
	huge := "begin\n" + strings.Repeat("<\n", 3<<20) + "end"
	for _, c := range []struct{ request, body, reason, short, begins, ends string }{
		{"/fail?body=trace&error=short", long, "requeued", "short", long, long},
		{"/reject?body=trace", long, "rejected", errtext.BriefError(long), long, long},
		{"/fail?error=" + url.QueryEscape(long), "", "requeued", errtext.BriefError(long), long, long},
		{"/fail?body=trace&error=huge", huge, "requeued", "huge", huge[:7000], huge[len(huge)-7000:]},
	} {
		mustPost(t, "", atA+"/pub?topic=jobs", "x")
		job := receiveOne(t, "", atB+pollJobs+"&client_id=mailer")
		mustPost(t, "", atA+c.request+"&receipt="+job.Receipt, c.body)
		got := tracesAt(t, atB)[0]
		if got.ID != job.ID || got.Attempt != 1 || got.Reason != c.reason || got.Error != c.short || !strings.HasPrefix(got.Worker, "mailer") {
			t.Errorf("%.30s: got %.300v", c.request, got)
		}
		if !strings.HasPrefix(got.Text, c.begins) || !strings.HasSuffix(got.Text, c.ends) || len(got.Text) > 16<<10 {
			t.Errorf("%.30s: got %d bytes: %.300q", c.request, len(got.Text), got.Text)
		}
	}
	for _, request := range []string{"/fail?error=short", "/fail?body=other", "/finish?body=trace"} { // their bodies are receipts
		mustPost(t, "", atA+"/pub?topic=jobs", "x")
		mustPost(t, "", atA+request, receiveOne(t, "", atB+pollJobs).Receipt)
	}
	if atSource, atWorker := len(tracesAt(t, atA)), len(tracesAt(t, atB)); atSource != 0 || atWorker != 4 {
		t.Errorf("the nodes have %d and %d traces", atSource, atWorker)
	}
}

func TestANodeSendsOnlyTheTracesOfTheNamedErrors(t *testing.T) {
	t.Parallel()
	_, b := startWith(t, nil, func(*Options) {})
	at := b.Addresses().HTTP
	for _, short := range []string{"no+order+17", "no+customer", "timeout"} {
		mustPost(t, "", at+"/pub?topic=jobs", "x")
		mustPost(t, "", at+"/reject?body=trace&error="+short+"&receipt="+receiveOne(t, "", at+pollJobs).Receipt, "a trace")
	}
	for query, want := range map[string]int{"": 3, "&error=no+order+18": 1, "&error=timeout&error=no+customer": 2, "&error=no": 0} {
		got := wantAnswer(t, "", "GET", at+"/channel/traces?topic=jobs&channel=c"+query, http.StatusOK)
		if strings.Count(got, "a trace") != want {
			t.Errorf("%q: got %s, want %d traces", query, got, want)
		}
	}
}

func TestATraceIsCleanedOverEachProtocol(t *testing.T) {
	t.Parallel()
	_, b := startWith(t, nil, func(*Options) {})
	at := b.Addresses().HTTP
	mustPost(t, "", at+"/pub?topic=jobs", "x")
	consumer := testkit.Dial(t, b.Addresses().TCP)
	consumer.Send("SUB jobs c\n")
	consumer.Answer()
	consumer.Send("RDY 1\n")
	consumer.Sendf("RDY 0\nREQ %s 0 error over\\nTCP\a\n", consumer.Message().ID)
	mustPost(t, "", at+"/reject?body=trace&receipt="+receiveOne(t, "", at+pollJobs).Receipt, "over\nHTTP\a")
	if got := tracesAt(t, at); len(got) != 2 || got[0].Text != "over\nHTTP\\a" || got[1].Text != "over\nTCP\\a" {
		t.Errorf("got %#v", got)
	}
	mustPost(t, "", at+"/pub?topic=jobs", "x")
	mustPost(t, "", at+"/reject?error=its+own%0Atrace%07&receipt="+receiveOne(t, "", at+pollJobs).Receipt, "")
	if got := tracesAt(t, at); got[0].Text != "its own\ntrace\\a" {
		t.Errorf("got %#v", got)
	}
}

func TestTracesSurviveARestartAndGoWithTheirChannel(t *testing.T) {
	t.Parallel()
	for _, deleted := range []string{"/channel/delete?topic=jobs&channel=c", "/topic/delete?topic=jobs"} {
		dir := t.TempDir()
		n := startNode(t, func(o *Options) { o.DataPath = dir })
		at := n.Addresses().HTTP
		restart := func(want int) {
			t.Helper()
			n.stop()
			n = startNode(t, func(o *Options) { o.DataPath = dir })
			at = n.Addresses().HTTP
			if got := tracesAt(t, at); len(got) != want {
				t.Errorf("%s: got %+v, want %d", deleted, got, want)
			}
		}
		for _, trace := range []string{"saved at once", "saved by the stop"} {
			mustPost(t, "", at+"/pub?topic=jobs", "x")
			mustPost(t, "", at+"/reject?body=trace&receipt="+receiveOne(t, "", at+pollJobs).Receipt, trace)
		}
		restart(2)
		for _, request := range []string{deleted, "/topic/create?topic=jobs", "/channel/create?topic=jobs&channel=c"} {
			mustPost(t, "", at+request, "")
		}
		restart(0)
		n.stop()
	}
}

func TestTracesNeedTheRightToConsume(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	root, viewer := addUser(t, users, "root", access.Admin), addUser(t, users, "vera", access.Viewer)
	n := startNode(t, func(o *Options) { o.AuthFile = users })
	at := n.Addresses().HTTP
	mustPost(t, root, at+"/pub?topic=jobs", "x")
	mustPost(t, root, at+"/fail?body=trace&receipt="+receiveOne(t, root, at+pollJobs).Receipt, "secret")
	channels := n.Addresses().AdminHTTP + "/api/v1/topics/jobs/channels"
	for _, target := range []string{at + "/channel/traces?topic=jobs&channel=c", channels + "/c/traces"} {
		testkit.Wait(t, target, func() bool { return strings.Contains(wantAnswer(t, root, "GET", target, http.StatusOK), "secret") })
		wantAnswer(t, viewer, "GET", target, http.StatusForbidden)
	}
	if got := wantAnswer(t, root, "GET", channels+"/deleted/traces", http.StatusOK); got != `{"traces":[],"missing":[]}` {
		t.Errorf("an unknown channel has %s", got)
	}
}
