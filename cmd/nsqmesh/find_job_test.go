package main

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestJobsAreFoundByIDAtAnyNode(t *testing.T) {
	const none = `{"job":null}`
	o := startOperator(t)
	o.setPolicy("t*", "replace=/id")
	o.setPolicy("pair", "replace=/a,/b")
	o.setPolicy("typo", "auto-create=false")
	finds := func(topic, id string, status int, want string) {
		t.Helper()
		for _, node := range o.nodes {
			o.answers(node.HTTP+"/find?topic="+topic+"&id="+url.QueryEscape(id), "", status, want)
		}
	}
	finds("t", "17", 200, none)
	o.says(1, "", "topic", "info", "t")
	finds("plain", "17", 409, "NO_REPLACE")
	finds("t%23ephemeral", "17", 409, "NO_REPLACE")
	finds("typo", "17", 404, "TOPIC_NOT_FOUND")
	finds("pair", "1", 400, "MISSING_FIELD")
	finds("t", "", 400, "INVALID_ID")
	finds("t", strings.Repeat("x", 4097), 400, "INVALID_ID")

	for i := range o.nodes {
		o.post(i, "/pub?topic=t", fmt.Sprintf(`{"id":17,"v":%d}`, i))
		finds("t", "17", 200, fmt.Sprintf(`"body":"{\"id\":17,\"v\":%d}"`, i))
	}
	o.post(0, "/pub?topic=t", `{"id":"17","v":"text"}`)
	finds("t", "17", 200, "text")
	o.post(0, "/pub?topic=t", `{"id":"a b&ü\n","v":"odd"}`)
	finds("t", "a b&ü\n", 200, "odd")
	o.post(0, "/pub?topic=pair", `{"a":1,"b":"x,y"}`)
	finds("pair", `1,"x,y"`, 200, `"body"`)
	finds("t", "18", 200, none)

	o.run("topic", "pause", "t")
	finds("t", "17", 200, "text")
	o.post(0, "/cancel?topic=t&id=17", "")
	finds("t", "17", 200, none)
	o.run("topic", "delete", "t", "--yes")
	finds("t", "a b&ü\n", 200, none)
	o.says(1, "", "topic", "info", "t")
}

func TestReceiveNamesTheChannelsMaxAttempts(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("t", "max-attempts=5")
	o.setPolicy("t:brief", "max-attempts=2")
	for _, channel := range []string{"t/usual", "t/brief", "free/c"} {
		o.run("channel", "create", channel)
	}
	o.post(0, "/pub?topic=t", "x")
	o.post(0, "/pub?topic=free", "x")
	relayed := o.nodes[1].HTTP + "/receive?wait=30s&topic="
	o.answers(relayed+"t&channel=usual", "", 200, `"body":"x"}],"max_attempts":5,`)
	o.answers(relayed+"t&channel=brief", "", 200, `"body":"x"}],"max_attempts":2,`)
	o.answers(relayed+"free&channel=c", "", 200, `"body":"x"}],"max_timeout_ms":900000}`)
}

func TestTheExpiryOfResultsIsNoLoss(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("*", "replace=/id message-ttl=1s")
	o.setPolicy("results", "alert-depth=0")
	for _, topic := range []string{"results", "jobs"} {
		o.post(0, "/pub?topic="+topic, `{"id":1}`)
	}
	o.await(0, "1 lost", "topic", "info", "jobs")
	testkit.Wait(t, "the result to expire", func() bool { return len(o.found("message", "list", "results")) == 0 })
	o.answers(o.nodes[0].HTTP+"/find?topic=results&id=1", "", 200, `{"job":null}`)
	if out := o.run("topic", "info", "results"); strings.Contains(out, "lost") {
		t.Errorf("results that expire count as lost:\n%s", out)
	}
}

// The alert for a topic without a channel goes by this age, so it must still fire for scheduled jobs.
func TestOnlyResultsDoNotCountAsWaiting(t *testing.T) {
	o := startOperator(t)
	o.setPolicy("*", "replace=/id")
	o.setPolicy("results", "alert-depth=0")
	for topic, waits := range map[string]bool{"results": false, "jobs": true} {
		o.post(0, "/pub?defer=600000&topic="+topic, `{"id":1}`)
		var info struct {
			Depth    int64
			OldestMs int64 `json:"oldest_ms"`
		}
		testkit.Wait(t, "the age of "+topic, func() bool {
			err := json.Unmarshal([]byte(o.run("topic", "info", topic, "-o", "json")), &info)
			return err == nil && info.Depth == 1 && (info.OldestMs > 0) == waits
		})
	}
}
