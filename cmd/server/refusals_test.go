package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// foresees waits until the node says that it would refuse a topic for a reason, or take it if that is empty. A publish must then fare so.
func (n testNode) foresees(t *testing.T, topic string, want api.Reason) {
	t.Helper()
	in := n.node.Intake
	before := in.Totals()[want]
	testkit.Retry(t, func() error {
		var got api.TopicRefusal
		for _, r := range in.Refusals(t.Context()) {
			if r.Topic == topic && r.Now {
				got = r
			}
		}
		if got.Reason != want {
			return fmt.Errorf("the forecast is %+v, want %q", got, want)
		}
		return nil
	})
	status, text := call(t, "", "POST", n.Addresses().HTTP+"/pub?topic="+topic, "x")
	if (status == http.StatusOK) != (want == "") || (want != "" && in.Totals()[want] != before+1) {
		t.Errorf("after the forecast %q a publish got %d %s, and the totals are %v", want, status, text, in.Totals())
	}
}

func TestForecastsAgreeWithPublishes(t *testing.T) {
	t.Parallel()
	for name, run := range map[string]func(t *testing.T, a, b testNode, post func(path, body string)){
		"max-depth": func(t *testing.T, a, _ testNode, post func(path, body string)) {
			post("/policy/set?pattern=t", `{"max-depth":1}`)
			a.foresees(t, "t", "")
			a.foresees(t, "t", api.RefusedFull)
			if got := a.broker.Stats("t", "")[0].Refused; got != 1 {
				t.Errorf("the topic counts %d refusals for one publish", got)
			}
			post("/topic/empty?topic=t", "")
			a.foresees(t, "t", "")
		},
		"max-bytes": func(t *testing.T, a, _ testNode, post func(path, body string)) {
			post("/mpub?topic=t", strings.Repeat(strings.Repeat("x", 500_000)+"\n", 3))
			post("/policy/set?pattern=t", `{"max-bytes":"1MB"}`)
			a.foresees(t, "t", api.RefusedFull)
		},
		"a limit at the home": func(t *testing.T, a, b testNode, post func(path, body string)) {
			post("/policy/set?pattern=keyed", `{"max-depth":1}`)
			testkit.Wait(t, "the limit at the home", func() bool { return b.node.Policies().For("keyed").MaxDepth == 1 })
			post("/topic/create?topic=keyed", "")
			a.foresees(t, "keyed", "")
			a.foresees(t, "keyed", api.RefusedFull)
		},
		"a home that has stopped": func(t *testing.T, a, b testNode, _ func(path, body string)) {
			b.foresees(t, "keyed", "")
			testkit.Wait(t, "the topic to be known", func() bool { return a.registry.Lookups.Known("keyed", "") })
			b.stop()
			a.foresees(t, "keyed", api.RefusedNoHome)
		},
		"no quorum": func(t *testing.T, a, b testNode, _ func(path, body string)) {
			c := startNode(t, func(o *Options) { o.NodeName, o.GossipSeeds = "c", []string{a.Addresses().Gossip} })
			testkit.Wait(t, "a replicated topic to take a message", func() bool {
				set, _ := call(t, "", "POST", a.Addresses().HTTP+"/policy/set?pattern=t", `{"replicas":3}`)
				published, _ := call(t, "", "POST", a.Addresses().HTTP+"/pub?topic=t", "x")
				return set == http.StatusOK && published == http.StatusOK
			})
			b.stop()
			c.stop()
			a.foresees(t, "t", api.RefusedNoQuorum)
		},
		"draining": func(t *testing.T, a, b testNode, post func(path, body string)) {
			post("/topic/create?topic=t", "")
			a.broker.Refuse(queue.ErrDraining)
			a.foresees(t, "t", "")
			b.broker.Refuse(queue.ErrDraining)
			a.foresees(t, "t", api.RefusedDraining)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startPair(t)
			run(t, a, b, func(path, body string) { mustPost(t, "", a.Addresses().HTTP+path, body) })
		})
	}
}

func TestBothProtocolsCountEachRefusalOnce(t *testing.T) {
	n := startNode(t, func(o *Options) { o.MaxMsgSize = 10 })
	at := n.Addresses()
	mustPost(t, "", at.HTTP+"/policy/set?pattern=full", `{"max-depth":1}`)
	mustPost(t, "", at.HTTP+"/policy/set?pattern=unknown", `{"auto-create":false}`)
	mustPost(t, "", at.HTTP+"/policy/set?pattern=keyed", `{"key":"/k","require-fields":true}`)
	mustPost(t, "", at.HTTP+"/pub?topic=full", "x")
	for topic, body := range map[string]string{"full": "x", "unknown": "x", "keyed": "x", "big": "more than ten", "empty": "", "bad!": "x"} {
		call(t, "", "POST", at.HTTP+"/pub?topic="+topic, body)
		c := testkit.Dial(t, at.TCP)
		c.Send(strings.Repeat(fmt.Sprintf("PUB %s\n\x00\x00\x00%c%s", topic, len(body), body), 2)) // only the first is answered
		c.Answer()
		c.Close()
	}
	want := map[api.Reason]uint64{api.RefusedFull: 2, api.RefusedUnknownTopic: 2, api.RefusedMissingField: 2, api.RefusedInvalid: 6}
	for reason, got := range n.node.Intake.Totals() {
		if got != want[reason] {
			t.Errorf("%s: got %d, want %d", reason, got, want[reason])
		}
	}
}

func TestATeamSeesOnlyTheRefusalsOfItsTopics(t *testing.T) {
	m := newSharedMesh(t)
	at := m.a.Addresses()
	call(t, "", "POST", at.HTTP+"/pub?topic=salaries", "x")
	c := testkit.Dial(t, at.TCP)
	c.Send("PUB invoices\n\x00\x00\x00\x01x")
	c.Answer()
	c.Close()
	if got := m.a.node.Intake.Totals()[api.RefusedDenied]; got != 2 {
		t.Errorf("%d publishes count as denied", got)
	}
	var text string
	for _, url := range []string{at.HTTP + "/vitals?refusals=true", at.AdminHTTP + "/api/v1/overview"} {
		testkit.Wait(t, "the refusal in "+url, func() bool {
			_, text = call(t, m.team, "GET", url, "")
			return strings.Contains(text, `"denied"`)
		})
		if strings.Contains(text, "salaries") {
			t.Errorf("%s shows the topic of another team: %s", url, text)
		}
	}
	var o admin.Overview
	if err := json.Unmarshal([]byte(text), &o); err != nil || !o.Limited {
		t.Errorf("the overview does not say that it is limited (%v)", err)
	}
}

func TestBothProtocolsExplainARefusedDelayAlike(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	at := n.Addresses().HTTP
	mustPost(t, "", at+"/policy/set?pattern=*", `{"message-ttl":"1m"}`)
	for _, delay := range []string{"31708800000", "120000", "30s", "-1"} { // the first is 367 days
		web, wire := "web"+delay, "wire"+delay
		mustPost(t, "", at+"/topic/create?topic="+wire, "")
		call(t, "", "POST", at+"/pub?topic="+web+"&defer="+delay, "x")
		n.lastAnswer(t, withBody("DPUB "+wire+" "+delay, "x"))
		got := map[string]string{}
		for _, r := range n.node.Intake.Refusals(t.Context()) {
			got[r.Topic] = string(r.Reason) + ": " + r.Text
		}
		if got[web] != got[wire] || !strings.HasPrefix(got[web], "invalid") {
			t.Errorf("a delay of %s is %q over HTTP, and %q over TCP", delay, got[web], got[wire])
		}
	}
}

func TestIgnoredDelayIsLoggedOnce(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	for target, want := range map[string]int{
		"/pub?delay=30s": 1, "/mpub?defer=30000": 1, "/mpub?delay=30s": 1, "/pub?defer=30000": 0, "/mpub?defer=0": 0,
	} {
		before := len(n.log.String())
		for range 3 {
			mustPost(t, "", n.Addresses().HTTP+target+"&topic=t", "x")
		}
		if got := strings.Count(n.log.String()[before:], "ignored the delay"); got != want {
			t.Errorf("%s: got %d warnings, want %d", target, got, want)
		}
	}
}
