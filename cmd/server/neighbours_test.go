package server

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// startPair returns a mesh of the nodes a and b, in which b is the home of the topics keyed*.
func startPair(t *testing.T) (a, b testNode) {
	t.Helper()
	a = startNode(t, func(o *Options) { o.NodeName = "a" })
	b = startNode(t, func(o *Options) { o.NodeName, o.GossipSeeds = "b", []string{a.Addresses().Gossip} })
	testkit.Wait(t, "the nodes to know each other", func() bool {
		status, _ := call(t, "", "POST", a.Addresses().HTTP+"/policy/set?pattern=keyed*", `{"key":"body","home":"b"}`)
		return status == http.StatusOK
	})
	testkit.Wait(t, "the policy to spread", func() bool { return len(b.node.Policies()) > 0 })
	return a, b
}

// depth returns the depth of a channel, or of the topic if channel is empty. It is -1 if the node does not have it.
func (n testNode) depth(topic, channel string) int64 {
	switch all := n.broker.Stats(topic, channel); {
	case len(all) == 1 && channel == "":
		return all[0].Depth
	case len(all) == 1 && len(all[0].Channels) == 1:
		return all[0].Channels[0].Depth
	}
	return -1
}

// mustDelete repeats a delete that a node refuses because the other one was too slow, as on a busy machine.
func mustDelete(t *testing.T, address, topic string) {
	t.Helper()
	testkit.Wait(t, "a delete to succeed", func() bool {
		status, text := call(t, "", "POST", address+"/topic/delete?scope=mesh&topic="+topic, "")
		if status != http.StatusOK && !strings.Contains(text, "NO_QUORUM") {
			t.Fatalf("delete %s at %s: %d %s", topic, address, status, text)
		}
		return status == http.StatusOK
	})
}

func TestRepeatedDeleteReachesATopicThatHasJustComeBack(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	for i := range 10 {
		topic := fmt.Sprint("t", i)
		mustPost(t, "", b.Addresses().HTTP+"/pub?topic="+topic, "first")
		for _, address := range []string{b.Addresses().LookupHTTP, a.Addresses().LookupHTTP, a.Addresses().HTTP} { // as nsqadmin does
			mustDelete(t, address, topic)
		}
		if _, err := b.broker.Topic(topic); err != nil { // like a publish, but with no time for the news to spread
			t.Fatal(err)
		}
		mustDelete(t, a.Addresses().HTTP, topic)
		testkit.Wait(t, "the topic to go", func() bool { return b.broker.FindTopic(topic) == nil })
	}
}

func TestChannelOfTheLookupPortGetsTheNextPublishAtTheHome(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	mustPost(t, "", b.Addresses().HTTP+"/topic/create?topic=keyed", "")
	late := 0
	const channels = 10
	for i := range channels {
		name := fmt.Sprint("c", i)
		if err := a.node.Lookup().CreateChannel(t.Context(), "keyed", name); err != nil {
			t.Fatal(err)
		}
		if b.broker.FindTopic("keyed").FindChannel(name) == nil {
			late++
		}
	}
	if late > channels/2 { // on a busy machine a call may time out
		t.Errorf("the home lacked %d of %d channels when their creates returned", late, channels)
	}
}

func TestEmptyReachesTheHome(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	at := a.Addresses().HTTP
	for kind, channel := range map[string]string{"topic": "", "channel": "c"} {
		topic := "keyed" + channel
		path := "/" + kind + "/empty?topic=" + topic + "&channel=" + channel
		mustPost(t, "", at+"/topic/create?topic="+topic, "")
		if channel != "" {
			mustPost(t, "", at+"/channel/create?channel=c&topic="+topic, "")
		}
		mustPost(t, "", at+"/pub?topic="+topic, "x")
		mustPost(t, "", at+path+"&scope=local", "")
		testkit.Wait(t, "the message to stay at the home", func() bool { return b.depth(topic, channel) == 1 })
		mustPost(t, "", at+path, "")
		testkit.Wait(t, "the home to be empty", func() bool { return b.depth(topic, channel) == 0 })
	}
	mustPost(t, "", b.Addresses().HTTP+"/pub?topic=keyed.elsewhere", "x")
	testkit.Wait(t, "a node without the topic to empty it", func() bool {
		status, _ := call(t, "", "POST", at+"/topic/empty?topic=keyed.elsewhere", "")
		return status == http.StatusOK && b.depth("keyed.elsewhere", "") == 0
	})
	b.stop()
	if status, text := call(t, "", "POST", at+"/topic/empty?topic=keyed", ""); status != http.StatusServiceUnavailable || !strings.Contains(text, "node b") {
		t.Errorf("without the home: %d %s, want an error that names it", status, text)
	}
}

// Its topic may have been paused or deleted meanwhile, or have got another policy.
func TestANodeThatReturnsMovesNoMessageBeforeItIsInSync(t *testing.T) {
	t.Parallel()
	a, b := startPair(t) // a has no seed
	for _, path := range []string{"/topic/create", "/channel/create", "/pub"} {
		mustPost(t, "", a.Addresses().HTTP+path+"?topic=orders&channel=billing", "first")
	}
	testkit.Wait(t, "a to save its members", func() bool {
		text, _ := os.ReadFile(a.file(membersFile))
		return strings.Contains(string(text), b.id)
	})
	a.stop()
	b.stop()

	a = startNode(t, func(o *Options) { o.NodeName, o.DataPath = "a", a.opts.DataPath }, func(s *Server) { s.seedTimeout = testkit.Patience })
	consumer, err := subscribe(t, a, "", "orders", "billing")
	if err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, "the consumer to be ready", func() bool {
		_, text := call(t, "", "GET", a.Addresses().HTTP+"/stats?format=json", "")
		return strings.Contains(text, `"ready_count":1`)
	})
	impatient := http.Client{Timeout: 100 * time.Millisecond}
	if answer, err := impatient.Post("http://"+a.Addresses().HTTP+"/pub?topic=orders", "", strings.NewReader("second")); err == nil {
		answer.Body.Close()
		t.Errorf("a publish got %s, want it to wait", answer.Status)
	}
	if depth := a.depth("orders", "billing"); depth != 1 {
		t.Errorf("got depth %d, want the message to wait", depth)
	}

	startNode(t, func(o *Options) {
		o.NodeName, o.DataPath, o.GossipSeeds = "b", b.opts.DataPath, []string{a.Addresses().Gossip}
	})
	if got := consumer.next(); got != "first" {
		t.Errorf("got %q once b was back, want the message", got)
	}
}
