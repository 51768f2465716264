package main

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// answers posts a body, and checks the status and a part of the answer.
func (o operator) answers(target, body string, wantStatus int, want string) {
	o.Helper()
	resp, err := http.Post("http://"+target, "application/json", strings.NewReader(body))
	if err != nil {
		o.Fatal(err)
	}
	defer resp.Body.Close()
	if got, _ := io.ReadAll(resp.Body); resp.StatusCode != wantStatus || !strings.Contains(string(got), want) {
		o.Errorf("%.100s: got %d %s, want %d and %s", target, resp.StatusCode, got, wantStatus, want)
	}
}

// says runs a command once, and checks its status and a part of its output or errors.
func (o operator) says(wantStatus int, want string, args ...string) {
	o.Helper()
	if status, out, errOut := o.try(args...); status != wantStatus || !strings.Contains(out+errOut, want) {
		o.Errorf("%.100q: got status %d and\n%s%s\nwant %d and %s", args, status, out, errOut, wantStatus, want)
	}
}

// shows waits until the HTML of an admin page matches a pattern.
func (o operator) shows(path, pattern string) {
	o.Helper()
	o.serves(o.nodes[0].AdminHTTP+path, pattern)
}

// serves waits until the answer to a GET matches a pattern, and returns it.
func (o operator) serves(target, pattern string) (page string) {
	o.Helper()
	testkit.Retry(o, func() error {
		resp, err := http.Get("http://" + target)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		got, _ := io.ReadAll(resp.Body)
		if page = string(got); !regexp.MustCompile(pattern).Match(got) {
			return fmt.Errorf("%s lacks %s:\n%s", target, pattern, got)
		}
		return nil
	})
	return page
}

// fileOfLines writes n lines to a new file, and returns its name.
func fileOfLines(t *testing.T, n int, line func(i int) string) string {
	var text []byte
	for i := range n {
		text = fmt.Appendln(text, line(i))
	}
	name := filepath.Join(t.TempDir(), "lines")
	if err := os.WriteFile(name, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestDelayMustEndWithinTheTTLOfSomeChannel(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("*", "message-ttl=1m")
	pub := o.nodes[0].HTTP + "/pub?topic=t&defer="
	o.answers(pub+"59999", "x", 200, "OK")
	o.answers(pub+"60000", "x", 400, "INVALID_DEFER: deferred too long: message-ttl=1m ")
	o.says(1, "E_INVALID DPUB deferred too long: message-ttl=1m ", "pub", "t", "--defer=2m", "-m", "x")

	o.setPolicy("t:future*", "message-ttl=10m")
	o.answers(pub+"120000", "x", 200, "OK")
	o.answers(pub+"600000", "x", 400, "message-ttl=10m ")
	o.says(0, "published 1 message", "pub", "t", "--defer=2m", "-m", "x")
}

func TestDeferredPubStopsAtTheFirstBadMessage(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("t", "dedupe=/id require-fields=true")
	file := fileOfLines(t, 900, func(i int) string {
		if i == 600 {
			return "no id"
		}
		return fmt.Sprintf(`{"id":%d}`, i)
	})
	o.says(1, "publish message 601 ", "pub", "t", "--defer=30m", file)
	if got := len(o.found("message", "list", "t", "-n", "0")); got != 600 {
		t.Errorf("%d messages are stored, want the 600 before the bad one", got)
	}
}

func TestScheduledWorkIsShownAndAReplayWarns(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("t", "retain=1h")
	o.run("channel", "create", "t/c")
	o.post(0, "/pub?topic=t&defer=1800000", "later")
	o.shows("/topics/t/c", `<dt>Deferred</dt><dd>1 `)
	o.shows("/messages?topic=t", `due </span><time`)

	const revives = "brings back messages that were dropped, replaced or cancelled"
	o.shows("/actions/replay?topic=t&channel=c", revives)
	o.says(0, "note: a replay also "+revives, "channel", "replay", "t/c", "--from=1h", "--preview")
	o.says(0, "note: a replay also "+revives, "channel", "replay", "t/c", "--from=1h")
}

func TestReplaySkipsOnlyIfItIsToldTo(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("*", "retain=1h")
	o.run("channel", "create", "t", "c", "d", "e", "f")
	o.publish(1, "t", "old", 3)
	o.publish(2, "unread", "old", 3)
	at, point := o.nodes[0].HTTP, time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	for _, queue := range []string{"t/c", "unread/first"} {
		o.await(0, "3 messages skipped", "channel", "replay", queue, "--from="+point, "--preview")
		o.says(1, "would drop 3 waiting messages of "+queue, "channel", "replay", queue, "--from="+point, "--yes", "--create")
	}
	o.answers(at+"/channel/replay?topic=t&channel=c&from="+point, "", http.StatusConflict, "WOULD_SKIP")
	o.answers(at+"/channel/replay?topic=unread&channel=first&from="+point, "", http.StatusConflict, "WOULD_SKIP")
	action := `{"kind":"replay","topic":"t","channel":"e","from":"` + point + `"`
	o.answers(at+"/api/v1/actions", action+"}", http.StatusOK, "409 WOULD_SKIP")
	if kept := o.found("message", "list", "t/c"); len(kept) != 3 {
		t.Errorf("%d messages are left after the refusals, want 3", len(kept))
	}

	o.says(0, "0 messages skipped", "channel", "replay", "t/new", "--from="+point, "--create")
	o.says(0, "3 messages skipped", "channel", "replay", "t/c", "--from="+point, "--skip")
	o.says(0, "3 messages skipped", "channel", "replay", "unread/first", "--from="+point, "--skip")
	o.answers(at+"/channel/replay?topic=t&channel=d&skip=true&from="+point, "", http.StatusOK, `"skipped":3`)
	o.answers(at+"/api/v1/actions", action+`,"skip":true}`, http.StatusOK, "skips 3 messages")
	o.answers(at+"/channel/replay?topic=t&channel=f&from=end", "", http.StatusOK, `"skipped":3`)
}

func TestJobsAreCancelledAtAnyNode(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("t", "replace=/id")
	o.run("channel", "create", "t/c")
	for i, node := range o.nodes {
		const id = "a b&ü\n"
		o.post(0, "/pub?topic=t&defer=1800000", fmt.Sprintf(`{"id":%q}`, id))
		o.answers(node.HTTP+"/cancel?topic=t&id="+url.QueryEscape(id), "", 200, `{"result":"cancelled"}`)
		o.post(i, "/pub?topic=t&defer=1800000", `{"id":17}`)
		o.says(0, "cancelled\n", "message", "cancel", "t", "17")
	}
	o.says(1, `"not_found"`, "message", "cancel", "t", "17", "-o", "json")
	o.says(1, "replace", "message", "cancel", "plain", "17")
	o.says(2, "all channels", "message", "cancel", "t/c", "17")
	cancel := o.nodes[0].HTTP + "/cancel?topic="
	o.answers(cancel+"plain&id=17", "", 409, "NO_REPLACE")
	o.answers(cancel+"t&id=", "", 400, "INVALID_ID")
	o.answers(cancel+"t&id="+strings.Repeat("%0A", 4096), "", 200, "unknown")
	o.answers(cancel+"t&id="+strings.Repeat("%0A", 4097), "", 400, "INVALID_ID")

	o.run("pub", "t", "--defer=30m", fileOfLines(t, 700, func(i int) string { return fmt.Sprintf(`{"id":1,"v":%d}`, i) }))
	if left := o.found("message", "list", "t"); len(left) != 1 || *left[0].Body != `{"id":1,"v":699}` {
		t.Errorf("got %+v, want only the last line of the file", left)
	}
	o.says(0, "1 id in memory; 699 replaced, 6 cancelled", "topic", "info", "t")
	o.shows("/topics/t/c", `Lost</dt> <dd>0<.*Replaced</dt> <dd>699<.*Cancelled</dt> <dd>6<`)

	held := make(chan *nsq.Message, 1)
	o.consume(0, "t", "c", func(m *nsq.Message) { held <- m })
	o.post(0, "/pub?topic=t", `{"id":"now"}`)
	o.await(0, "in flight", "message", "list", "t")
	o.says(1, "running\n", "message", "cancel", "t", "now")
	(<-held).Finish()
}
