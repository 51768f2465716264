package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/testkit"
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
		"plain":                {"", "", false, 200, 0},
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
