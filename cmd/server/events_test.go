package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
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

// takeOne returns a consumer of the channel c that has one message in flight, and the id of that message.
func (n testNode) takeOne(t *testing.T, topic string) (*testkit.Client, string) {
	t.Helper()
	c := testkit.Dial(t, n.Addresses().TCP)
	c.Send("SUB " + topic + " c\nRDY 1\n")
	return c, c.Message().ID
}

// prepare gives a topic a policy, a dead letter, or a message in flight, whose id it returns.
func (n testNode) prepare(t *testing.T, state, topic string) (id string) {
	t.Helper()
	setPolicy := n.Addresses().HTTP + "/policy/set?pattern="
	switch state {
	case "ruled":
		mustPost(t, "", setPolicy+topic, `{"max-depth":"9"}`)
	case "taken":
		_, id = n.takeOne(t, topic)
	case "dead":
		origin := "of-" + topic
		mustPost(t, "", setPolicy+origin, `{"max-attempts":1,"dead-letter-topic":"`+topic+`"}`)
		fill(t, origin, n)
		c, failed := n.takeOne(t, origin)
		c.Send("RDY 0\nREQ " + failed + " 0\n")
		testkit.Wait(t, "a dead letter", func() bool { return n.depth(topic, "") == 1 && len(n.registry.Holders(topic)) == 1 })
	}
	return id
}

func TestEachChangeIsTheSameEventThroughEveryPort(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	at, both, onlyA := a.Addresses(), []testNode{a, b}, []testNode{a}
	mustPost(t, "", at.HTTP+"/policy/set?pattern=kept*", `{"retain":"1h"}`)
	mustPost(t, "", at.HTTP+"/policy/set?pattern=lazy", `{"durability":"disk"}`)
	const allFour = "this drops 4 messages of T/c: 4 waiting"
	nsqd, lookup := []string{at.HTTP, at.AdminHTTP + nodehttp.NsqdPath + nodehttp.Self}, []string{at.LookupHTTP}
	either := slices.Concat(nsqd, lookup)
	for i, c := range []struct {
		prefix              string // of the topic T; it selects a policy, or a state for prepare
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
		{"kept", onlyA, nsqd, "/channel/waiting/move?topic=T&channel=c&to=lazy", `"move-waiting","topic":"T","channel":"c","to":"lazy"`,
			"lazy stores the messages less safely than T"},
		{"kept", onlyA, either, "/channel/replay?topic=T&channel=c&from=end", `"replay","topic":"T","channel":"c","from":"end"`,
			"this skips 2 messages that T/c has not delivered"},
		{"", onlyA, lookup, "/topic/tombstone?topic=T&node=" + at.HTTP, `"tombstone","topic":"T","nodes":["` + at.HTTP + `"]`, ""},
		{"", nil, either, "/policy/set?pattern=T", `"set-policy","pattern":"T","policy":{"max-depth":"9"}`, ""},
		{"", nil, either, "/policy/change?pattern=T", `"change-policy","pattern":"T","policy":{"max-depth":"9"}`, ""},
		{"ruled", nil, either, "/policy/delete?pattern=T", `"delete-policy","pattern":"T"`, ""},
		{"", onlyA, lookup, "/topic/untombstone?topic=T&node=" + at.HTTP,
			`"untombstone","topic":"T","nodes":["` + at.HTTP + `"]`, ""},
		{"taken", onlyA, nsqd, "/channel/requeue?topic=T&channel=c", `"requeue","topic":"T","channel":"c"`, ""},
		{"taken", onlyA, nsqd, "/channel/release?topic=T&channel=c&id=ID",
			`"release-message","topic":"T","channel":"c","ids":["ID"]`, ""},
		{"taken", onlyA, nsqd, "/channel/move?topic=T&channel=c&to=u", `"move","topic":"T","channel":"c","to":"u"`, ""},
		{"dead", nil, nsqd, "/topic/waiting/return?topic=T", `"send-back","topic":"T"`, ""},
	} {
		action := `{"kind":` + c.action + `}`
		requests := [][2]string{{at.AdminHTTP + "/api/v1/actions", action}, {at.HTTP + "/api/v1/actions", action}}
		for _, port := range c.ports {
			requests = append(requests, [2]string{port + c.route, `{"max-depth":"9"}`})
		}
		for k, request := range requests {
			topic := fmt.Sprint(c.prefix, "t", i, "-", k)
			if c.nodes != nil {
				fill(t, topic, c.nodes...)
			}
			named := strings.NewReplacer("T", topic, "ID", a.prepare(t, c.prefix, topic)).Replace
			earlier := len(a.eventsAbout(t, topic)) // this also fills the cache, which the change must invalidate
			postAsNsqadmin(t, named(request[0]), named(request[1]))
			events := a.eventsAbout(t, topic)
			var got []string
			for _, e := range events[:len(events)-earlier] {
				act, _ := json.Marshal(e.Action)
				got = append(got, string(act), strings.Join(e.Result.Plan.Warnings(), "; "))
			}
			if want := []string{named(action), named(c.lost)}; !slices.Equal(got, want) {
				t.Errorf("%s:\ngot  %s\nwant %s", request[0], got, want)
			}
		}
	}
}

func TestEachChangeOfANodeIsTheSameEventThroughEveryPort(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t)
	at := a.Addresses()
	changes := func() []admin.AuditEntry {
		return slices.DeleteFunc(a.eventsAbout(t, ""), func(e admin.AuditEntry) bool { return !e.Action.Kind.Known() })
	}
	const actions = "/api/v1/actions"
	for _, port := range []string{at.AdminHTTP + actions, at.HTTP + actions, at.HTTP, at.AdminHTTP + nodehttp.NsqdPath + nodehttp.Self} {
		consumer := testkit.Dial(t, at.TCP)
		consumer.Send("SUB t c\n")
		consumer.Answer()
		client := consumer.Conn.LocalAddr().String()
		for _, c := range []struct {
			kind          admin.Kind
			route, client string
		}{
			{admin.Disconnect, "/client/disconnect?address=" + client, client},
			{admin.DrainNode, "/drain?stay=true", ""},
			{admin.CancelDrain, "/drain/cancel", ""},
		} {
			url, earlier := port, len(changes())
			if !strings.HasSuffix(port, actions) {
				url += c.route
			}
			want, _ := json.Marshal(admin.Action{Kind: c.kind, Nodes: []string{"a"}, Client: c.client})
			postAsNsqadmin(t, url, string(want))
			events := changes()
			if len(events) != earlier+1 {
				t.Fatalf("%s at %s left %d events", c.kind, url, len(events)-earlier)
			}
			if got, _ := json.Marshal(events[0].Action); string(got) != string(want) || !events[0].Result.OK {
				t.Errorf("%s:\ngot  %s, %s\nwant %s", url, got, events[0].Result.Summary, want)
			}
		}
	}
}

func TestForgettingIsTheSameEventThroughEveryPort(t *testing.T) {
	t.Parallel()
	a := startNode(t, func(*Options) {})
	at := a.Addresses()
	for i, url := range []string{at.AdminHTTP + "/api/v1/actions", at.HTTP + "/api/v1/actions", at.LookupHTTP + "/mesh/forget"} {
		name := fmt.Sprint("gone", i)
		gone := startNode(t, func(o *Options) { o.NodeName, o.GossipSeeds = name, []string{at.Gossip} })
		fill(t, name, gone)
		testkit.Wait(t, name+" to be known", func() bool { return len(a.registry.Holders(name)) == 1 })
		gone.stop()
		testkit.Wait(t, name+" to leave", func() bool {
			_, members := call(t, "", "GET", at.LookupHTTP+"/mesh?compare=false", "")
			return strings.Contains(members, `"left"`)
		})
		want, _ := json.Marshal(admin.Action{Kind: admin.ForgetNode, Nodes: []string{name}})
		postAsNsqadmin(t, url+"?node="+name, string(want))
		events := slices.DeleteFunc(a.eventsAbout(t, ""), func(e admin.AuditEntry) bool { return !e.Action.Kind.Known() })
		if len(events) != i+1 {
			t.Fatalf("%s left %d events", url, len(events)-i)
		}
		if got, _ := json.Marshal(events[0].Action); string(got) != string(want) || !events[0].Result.OK {
			t.Errorf("%s:\ngot  %s, %s\nwant %s", url, got, events[0].Result.Summary, want)
		}
	}
}

// The route of a publish is that of all publishers, so only the action is an event.
func TestPublishingIsTheSameEventThroughEveryPort(t *testing.T) {
	t.Parallel()
	a := startNode(t, func(*Options) {})
	at := a.Addresses()
	for i, port := range []string{at.AdminHTTP, at.HTTP, at.LookupHTTP} {
		topic := fmt.Sprint("t", i)
		mustPost(t, "", at.HTTP+"/pub?topic="+topic, "hello")
		postAsNsqadmin(t, port+"/api/v1/actions", `{"kind":"publish","topic":"`+topic+`","body":"hello"}`)
		if events := a.eventsAbout(t, topic); len(events) != 1 || events[0].Action.Body != "5 bytes" || !events[0].Result.OK {
			t.Errorf("%s: got %+v", port, events)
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

func TestTheUserAgentOfThePagesHidesNoChange(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	for topic, address := range map[string]string{"nsqd": a.Addresses().HTTP, "lookupd": a.Addresses().LookupHTTP} {
		fill(t, topic, a, b)
		port := nodehttp.Port{Client: http.DefaultClient, URL: "http://" + address, Header: http.Header{"User-Agent": {api.QuietAgent}}}
		noError(t, port.Call(t.Context(), nodehttp.Request{Method: "POST", Target: "/topic/delete?topic=" + topic}, nil))
		got := a.eventsAbout(t, topic)
		if len(got) != 1 || got[0].Action.Kind != admin.DeleteTopic || got[0].Through != "HTTP "+api.QuietAgent {
			t.Errorf("%s: recorded %+v, want one delete with the pages' user agent", topic, got)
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
