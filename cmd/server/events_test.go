package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/testkit"
)

// eventsAbout returns the actions and events of the mesh that name a topic, the latest first.
func (n testNode) eventsAbout(t *testing.T, topic string) []admin.AuditEntry {
	t.Helper()
	var all admin.Audit
	_, text := call(t, "", "GET", n.Addresses().AdminHTTP+"/api/v1/audit", "")
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		t.Fatal(err, text)
	}
	return slices.DeleteFunc(all.Latest(), func(e admin.AuditEntry) bool { return e.Action.Topic+e.Action.Pattern != topic })
}

// fill publishes two messages for the channel c through each node. It leaves no event.
func fill(t *testing.T, topic string, nodes ...testNode) {
	t.Helper()
	if err := nodes[0].node.Lookup().CreateChannel(t.Context(), topic, "c"); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		mustPost(t, "", n.Addresses().HTTP+"/mpub?topic="+topic, "1\n2")
	}
	testkit.Wait(t, "the messages of "+topic, func() bool {
		depth := 0
		for _, n := range nodes {
			depth += int(max(n.depth(topic, "c"), 0))
		}
		return depth == 2*len(nodes) && len(nodes[0].registry.Holders(topic)) == len(nodes)
	})
}

func postAsNsqadmin(t *testing.T, url, body string) {
	t.Helper()
	req, _ := http.NewRequestWithContext(t.Context(), "POST", "http://"+url, strings.NewReader(body))
	req.Header = http.Header{"Accept": {asNsqadmin}, "Content-Type": {"application/json"}}
	resp, err := http.DefaultClient.Do(req)
	if err == nil {
		err = nodehttp.Read(resp, nil)
	}
	if err != nil {
		t.Fatalf("POST %s: %v", url, err)
	}
}

func TestEachChangeIsTheSameEventThroughEveryPort(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	at, both, onlyA := a.Addresses(), []testNode{a, b}, []testNode{a}
	mustPost(t, "", at.HTTP+"/policy/set?pattern=kept*", `{"retain":"1h"}`)
	const allFour = "this drops 4 messages of T/c: 4 waiting"
	nsqd, lookup := []string{at.HTTP, at.AdminHTTP + nodehttp.NsqdPath + nodehttp.Self}, []string{at.LookupHTTP}
	either := slices.Concat(nsqd, lookup)
	for i, c := range []struct {
		prefix              string // of the topic T
		nodes               []testNode
		ports               []string
		route, action, lost string
	}{
		{"", nil, either, "/topic/create?topic=T", `"create-topic","topic":"T"`, ""},
		{"", both, either, "/channel/create?topic=T&channel=d", `"create-channel","topic":"T","channel":"d"`, ""},
		{"", both, either, "/topic/delete?topic=T&scope=mesh&channel=stray", `"delete-topic","topic":"T"`, allFour},
		{"", both, either, "/channel/delete?topic=T&channel=c", `"delete-channel","topic":"T","channel":"c"`, allFour},
		{"", both, nsqd, "/topic/pause?topic=T", `"pause-topic","topic":"T"`, ""},
		{"", both, nsqd, "/topic/unpause?topic=T", `"unpause-topic","topic":"T"`, ""},
		{"", both, nsqd, "/channel/pause?topic=T&channel=c", `"pause-channel","topic":"T","channel":"c"`, ""},
		{"", both, nsqd, "/channel/unpause?topic=T&channel=c", `"unpause-channel","topic":"T","channel":"c"`, ""},
		{"", onlyA, nsqd, "/topic/empty?topic=T", `"empty-topic","topic":"T"`, ""},
		{"keyed", both, nsqd, "/channel/empty?topic=T&channel=c", `"empty-channel","topic":"T","channel":"c"`, allFour},
		{"", onlyA, nsqd, "/channel/waiting/drop?topic=T&channel=c", `"drop-waiting","topic":"T","channel":"c"`,
			"this drops 2 messages of T/c: 2 waiting"},
		{"kept", onlyA, nsqd, "/channel/waiting/move?topic=T&channel=c&to=u", `"move-waiting","topic":"T","channel":"c","to":"u"`,
			"u stores the messages less safely than T"},
		{"kept", onlyA, either, "/channel/replay?topic=T&channel=c&from=end", `"replay","topic":"T","channel":"c","from":"end"`,
			"this skips 2 messages that T/c has not delivered"},
		{"", onlyA, lookup, "/topic/tombstone?topic=T&node=" + at.HTTP, `"tombstone","topic":"T","nodes":["` + at.HTTP + `"]`, ""},
		{"", nil, either, "/policy/set?pattern=T", `"set-policy","pattern":"T","policy":{"max-depth":"9"}`, ""},
		{"", nil, either, "/policy/change?pattern=T", `"change-policy","pattern":"T","policy":{"max-depth":"9"}`, ""},
	} {
		action := `{"kind":` + c.action + `}`
		requests := [][2]string{{at.AdminHTTP + "/api/v1/actions", action}, {at.HTTP + "/api/v1/actions", action}}
		for _, port := range c.ports {
			requests = append(requests, [2]string{port + c.route, `{"max-depth":"9"}`})
		}
		for k, request := range requests {
			topic := fmt.Sprint(c.prefix, "t", i, "-", k)
			named := strings.NewReplacer("T", topic).Replace
			if c.nodes != nil {
				fill(t, topic, c.nodes...)
			}
			postAsNsqadmin(t, named(request[0]), named(request[1]))
			var got []string
			for _, e := range a.eventsAbout(t, topic) {
				act, _ := json.Marshal(e.Action)
				got = append(got, string(act), strings.Join(e.Result.Plan.Warnings(), "; "))
			}
			if want := []string{named(action), named(c.lost)}; !slices.Equal(got, want) {
				t.Errorf("%s:\ngot  %s\nwant %s", request[0], got, want)
			}
		}
	}
}

func TestEventSaysWhatARequestHasDone(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	for i, c := range [][2]string{
		{"/channel/delete?topic=T&channel=c&scope=local", "deleted; this drops 2 messages of T/c: 2 waiting"},
		{"/channel/empty?topic=T&channel=c&preview=true", "emptied; this drops 2 messages of T/c: 2 waiting"}, // it has no preview
		{"/channel/delete?topic=T&channel=missing", ""},
		{"/channel/requeue?topic=T&channel=c", ""},
		{"/topic/create?topic=T", ""},
		{"/policy/set?pattern=T&preview=1", ""},
	} {
		topic, got := fmt.Sprint("t", i), ""
		fill(t, topic, a, b)
		call(t, "", "POST", a.Addresses().HTTP+strings.ReplaceAll(c[0], "T", topic), `{"max-depth":"9"}`)
		for _, e := range a.eventsAbout(t, topic) {
			got += e.Result.Account()
		}
		if want := strings.ReplaceAll(c[1], "T", topic); got != want {
			t.Errorf("%s: recorded %q, want %q", c[0], got, want)
		}
	}
}

func TestEventOfADeleteCountsRetainedMessages(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	mustPost(t, "", n.Addresses().HTTP+"/policy/set?pattern=kept", `{"retain":"1h"}`)
	fill(t, "kept", n)
	n.post(t, "/channel/replay?topic=kept&channel=c&from=end")
	n.post(t, "/topic/delete?topic=kept")
	if got := n.eventsAbout(t, "kept")[0].Result.Account(); !strings.Contains(got, "2 retained for replay") {
		t.Errorf("recorded %q", got)
	}
}
