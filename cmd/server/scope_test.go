package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// deleteTopic deletes a topic on a node's nsqd port and returns the status.
func (n testNode) deleteTopic(t *testing.T, query, accept string) int {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+n.Addresses().HTTP+"/topic/delete?topic="+query, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", accept)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	return resp.StatusCode
}

func (n testNode) tombstone(t *testing.T, topic string, of testNode) {
	t.Helper()
	mustPost(t, "", n.Addresses().LookupHTTP+"/topic/tombstone?topic="+topic+"&node="+of.Addresses().HTTP, "")
}

func (n testNode) post(t *testing.T, path string) {
	t.Helper()
	mustPost(t, "", n.Addresses().HTTP+path, "x")
}

const asNsqadmin = "application/vnd.nsq; version=1.0"

func TestScopeOfATopicDelete(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	for name, c := range map[string]struct {
		scope, accept string
		tombstone     bool
		status, left  int
	}{
		"plain":                {"", "", false, 200, 1},
		"mesh":                 {"mesh", "", false, 200, 0},
		"local":                {"local", "", false, 200, 1},
		"nsqadmin":             {"", asNsqadmin, false, 200, 1},
		"tombstoned":           {"", "", true, 200, 1},
		"mesh-despite-the-two": {"mesh", asNsqadmin, true, 200, 0},
		"misspelt":             {"locale", "", false, 400, 2},
	} {
		for i := range 5 { // in a row, so that gossip lags
			topic := fmt.Sprint(name, i)
			a.post(t, "/pub?topic="+topic)
			b.post(t, "/pub?topic="+topic)
			if c.tombstone {
				a.tombstone(t, topic, b)
			}
			status := b.deleteTopic(t, topic+"&scope="+c.scope, c.accept)
			if c.left == 0 {
				testkit.Wait(t, "the delete of "+topic, func() bool { return a.broker.FindTopic(topic) == nil })
			}
			onA, onB := a.broker.FindTopic(topic) != nil, b.broker.FindTopic(topic) != nil
			if status != c.status || onA != (c.left > 0) || onB != (c.left > 1) {
				t.Errorf("%s: status %d; left on the asked node: %v, on the other: %v", topic, status, onB, onA)
			}
		}
	}
}

func TestChannelsOutliveTheLastNodeThatATopicIsTakenOff(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	b.post(t, "/topic/create?topic=orders")
	b.post(t, "/channel/create?topic=orders&channel=billing")
	b.tombstone(t, "orders", b)
	b.deleteTopic(t, "orders", asNsqadmin)
	testkit.Wait(t, "a lookup with the channel and no producer", func() bool {
		_, answer := call(t, "", "GET", a.Addresses().LookupHTTP+"/lookup?topic=orders", "")
		return len(a.registry.Holders("orders")) == 0 && strings.Contains(answer, "billing")
	})
	a.post(t, "/pub?topic=orders")
	testkit.Wait(t, "the message in the channel", func() bool { return a.depth("orders", "billing") == 1 })
}

func TestAPauseEndsWithTheLastCopyOfItsTopic(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	a.post(t, "/pub?topic=orders")
	b.post(t, "/pub?topic=orders")
	b.post(t, "/topic/pause?topic=orders")
	a.deleteTopic(t, "orders", asNsqadmin)
	if !b.broker.FindTopic("orders").Paused() {
		t.Error("a delete on another node ended the pause")
	}
	b.deleteTopic(t, "orders", asNsqadmin)
	if status, answer := call(t, "", "GET", b.Addresses().LookupHTTP+"/lookup?topic=orders", ""); status != 200 {
		t.Errorf("lookup: %d %s", status, answer)
	}
	b.post(t, "/pub?topic=orders")
	if b.broker.FindTopic("orders").Paused() {
		t.Error("the new topic is paused")
	}
}

// startWith starts two nodes that know each other, each with the options that its function changes.
func startWith(t testing.TB, changeA, changeB func(*Options)) (a, b testNode) {
	t.Helper()
	a = startNode(t, changeA)
	b = startNode(t, func(o *Options) {
		o.GossipSeeds = []string{a.Addresses().Gossip}
		changeB(o)
	})
	testkit.Wait(t, "the nodes to list each other", func() bool {
		return len(a.registry.Lookups.View().Nodes()) == 2 && len(b.registry.Lookups.View().Nodes()) == 2
	})
	return a, b
}

func TestDeletesUnderTheDefaultScopeLocal(t *testing.T) {
	t.Parallel()
	local := func(o *Options) { o.DefaultScope = "local" }
	a, b := startWith(t, local, local)
	fill := func(topic string) {
		for _, n := range []testNode{a, b} {
			n.post(t, "/topic/create?topic="+topic)
			n.post(t, "/channel/create?channel=c&topic="+topic)
			n.post(t, "/channel/create?channel=d&topic="+topic)
			n.post(t, "/pub?topic="+topic)
		}
	}
	wantDepths := func(topic string, onA, onB int64) {
		t.Helper()
		testkit.Retry(t, func() error {
			if gotA, gotB := a.depth(topic, "c"), b.depth(topic, "c"); gotA != onA || gotB != onB {
				return fmt.Errorf("%s has the depths %d and %d, want %d and %d", topic, gotA, gotB, onA, onB)
			}
			return nil
		})
	}
	const gone = -1
	for _, kind := range []string{"topic", "channel"} {
		remove := "/" + kind + "/delete?channel=c&topic=" + kind
		fill(kind)
		b.post(t, remove)
		wantDepths(kind, 1, gone)
		b.post(t, "/pub?topic="+kind)
		wantDepths(kind, 1, 1)
		b.post(t, remove+"&scope=mesh")
		wantDepths(kind, gone, gone)

		fill(kind + "-page")
		mustPost(t, "", b.Addresses().AdminHTTP+"/api/v1/actions", fmt.Sprintf(`{"kind":"delete-%s","topic":"%[1]s-page"%s}`,
			kind, map[string]string{"channel": `,"channel":"c"`}[kind]))
		wantDepths(kind+"-page", gone, gone)
	}

	fill("cleaned") // as in NSQ, its channels outlive a cleanup on all nodes
	a.post(t, "/topic/delete?topic=cleaned")
	b.post(t, "/topic/delete?topic=cleaned")
	a.post(t, "/pub?topic=cleaned")
	wantDepths("cleaned", 1, gone)
}

func TestDeletesUnderTheDefaultScopeMesh(t *testing.T) {
	t.Parallel()
	a, b := startWith(t, nil, func(o *Options) { o.DefaultScope = "mesh" })
	for _, kind := range []string{"topic", "channel"} {
		fill(t, kind, a, b)
		b.post(t, "/"+kind+"/delete?channel=c&topic="+kind)
		testkit.Wait(t, "the delete of the "+kind, func() bool { return a.depth(kind, "c") == -1 })
	}
}

func TestAScriptActsOnEachNodeOfASidecarsLookup(t *testing.T) {
	t.Parallel()
	for _, scope := range []string{"", "mesh", "local"} {
		permanent, sidecar := startWith(t, func(o *Options) { o.DefaultScope = scope }, func(o *Options) { o.DefaultScope, o.Sidecar = scope, true })
		for i, paths := range []string{
			"channel/pause channel/unpause channel/empty topic/pause topic/unpause topic/empty channel/delete topic/delete",
			"channel/create topic/delete",
		} {
			topic := fmt.Sprint("logs", i)
			sidecar.post(t, "/topic/create?topic="+topic)
			sidecar.post(t, "/channel/create?channel=c&topic="+topic)
			testkit.Wait(t, "the channel in the lookup", func() bool { return permanent.registry.Lookups.Known(topic, "c") })
			if status, _ := call(t, "", "POST", permanent.Addresses().HTTP+"/channel/empty?channel=misspelt&topic="+topic, ""); status != 404 {
				t.Errorf("a misspelt channel gets %d", status)
			}
			for path := range strings.FieldsSeq(paths) {
				sidecar.post(t, "/"+path+"?channel=c&topic="+topic)
				permanent.post(t, "/"+path+"?channel=c&topic="+topic)
				if path == "channel/create" && permanent.depth(topic, "c") != 0 {
					t.Error("the permanent node has not created the channel")
				}
			}
			if sidecar.depth(topic, "") != -1 || permanent.depth(topic, "") != -1 {
				t.Errorf("scope %s: %s is not deleted", scope, topic)
			}
		}
	}
}

func TestANodeOfTheMeshIsNoRegisteredNsqd(t *testing.T) {
	t.Parallel()
	a, b := startWith(t, nil, func(*Options) {})
	b.registrar.SetPeers([]string{a.Addresses().LookupTCP, b.Addresses().LookupTCP})
	testkit.Wait(t, "both registrations", func() bool { return strings.Count(b.log.String(), "registered with nsqlookupd") == 2 })
	for _, n := range []testNode{a, b} {
		if got := n.registry.Lookups.Registrations()["client::"]; len(got) != 2 {
			t.Errorf("got the producers %v, want the two nodes", got)
		}
	}
}
