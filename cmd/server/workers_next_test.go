package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

const finishWithNext = "/finish?next=2&topic=jobs&channel=c"

// finish sends receipts, and returns the answer, which must have the given status.
func finish(t *testing.T, url string, status int, receipts ...string) (answer api.Receipts) {
	t.Helper()
	got, text := call(t, "", "POST", url, strings.Join(receipts, "\n"))
	if err := json.Unmarshal([]byte(text), &answer); err != nil || got != status {
		t.Fatalf("%s got %d %s, want %d", url, got, text, status)
	}
	return answer
}

func wantNextIgnored(t *testing.T, answer api.Receipts, accepted int) {
	t.Helper()
	if answer.Accepted != accepted || answer.Messages != nil || !slices.Contains(answer.IgnoredArguments, "next") {
		t.Errorf("got %+v, want %d accepted and next ignored", answer, accepted)
	}
}

func TestFinishBringsTheNextJobs(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	at := n.Addresses().HTTP
	mustPost(t, "", at+"/mpub?topic=jobs", "1\n2\n3\n4")
	first := receiveOne(t, "", at+pollJobs).Receipt

	got := finish(t, at+finishWithNext+"&wait=1s&x=1", http.StatusOK, first)
	if got.Accepted != 1 || len(got.Messages) != 2 || *got.Messages[0].Body != "2" || !slices.Equal(got.IgnoredArguments, []string{"x"}) {
		t.Fatalf("got %+v", got)
	}
	wantNextIgnored(t, finish(t, at+finishWithNext, http.StatusGone, first), 0)

	// Without next, the arguments of a poll have no effect.
	const alone = `{"accepted":1,"stale":[],"ignored_arguments":["channel","topic"]}`
	if _, text := call(t, "", "POST", at+"/finish?topic=jobs&channel=c", got.Messages[0].Receipt); text != alone {
		t.Errorf("got %s, want %s", text, alone)
	}

	got = finish(t, at+finishWithNext+"&wait=1s", http.StatusOK, first, got.Messages[1].Receipt)
	if len(got.Stale) != 1 || len(got.Messages) != 1 || got.Messages[0].Attempts != 1 {
		t.Fatalf("with a stale receipt, got %+v", got)
	}
	got = finish(t, at+finishWithNext+"&wait=5m", http.StatusOK, got.Messages[0].Receipt) // longer than the test's patience
	if got.Accepted != 1 || got.Messages == nil || len(got.Messages) > 0 || len(n.node.Workers.Stats()) != 1 {
		t.Errorf("on an empty channel, got %+v and the workers %+v", got, n.node.Workers.Stats())
	}
}

func TestFinishCountsAlthoughItsNextIsUnusable(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	at := n.Addresses().HTTP
	receipt := func(topic string) string {
		mustPost(t, "", at+"/mpub?topic="+topic, "this\nnext")
		return receiveOne(t, "", at+"/receive?channel=c&topic="+topic).Receipt
	}
	for _, query := range []string{
		"next=1", "next=&topic=jobs&channel=c", "next=0&topic=jobs&channel=c", "next=1001&topic=jobs&channel=c",
		"next=1&topic=jobs&channel=c&wait=20", "next=1&topic=jobs&channel=c&timeout=16m",
		"next=1&topic=jobs&channel=other", "next=1&topic=other&channel=c",
	} {
		got := finish(t, at+"/finish?"+query, http.StatusOK, receipt("jobs"))
		if wantNextIgnored(t, got, 1); len(got.IgnoredArguments) != strings.Count(query, "=") {
			t.Errorf("%s: only %q are listed as ignored", query, got.IgnoredArguments)
		}
	}
	wantNextIgnored(t, finish(t, at+finishWithNext, http.StatusOK, receipt("jobs"), receipt("mails")), 2)
	wantNextIgnored(t, finish(t, at+"/touch?next=1&topic=jobs&channel=c", http.StatusOK, receipt("jobs")), 1)

	inReserve := context.WithValue(t.Context(), inReserveKey{}, true)
	recorder := httptest.NewRecorder()
	n.nsqdAPI.ServeHTTP(recorder, httptest.NewRequestWithContext(inReserve, "POST", finishWithNext, strings.NewReader(receipt("jobs"))))
	var got api.Receipts
	noError(t, json.Unmarshal(recorder.Body.Bytes(), &got))
	wantNextIgnored(t, got, 1)

	last := receipt("jobs")
	n.node.Workers.Refuse(io.ErrClosedPipe)
	wantNextIgnored(t, finish(t, at+finishWithNext, http.StatusOK, last), 1)
}

func TestWorkerThatEndsTheWaitStillLearnsOfItsFinish(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	at := n.Addresses().HTTP
	mustPost(t, "", at+"/pub?topic=jobs", "job")
	receipt := receiveOne(t, "", at+pollJobs).Receipt
	conn, err := net.Dial("tcp", at)
	noError(t, err)
	defer conn.Close()
	noError(t, conn.SetDeadline(time.Now().Add(testkit.Patience)))
	fmt.Fprintf(conn, "POST %s&wait=1s&receipt=%s HTTP/1.0\r\n\r\n", finishWithNext, receipt)
	noError(t, conn.(*net.TCPConn).CloseWrite())
	wantPollToEnd(t, conn, http.StatusOK, `"accepted":1`)
}
