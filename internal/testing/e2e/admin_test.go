package e2e

import (
	"encoding/json"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// adminAPI asks the admin of a node for the present state, as the commands do.
func adminAPI[T any](t *testing.T, p *process, path string) T {
	t.Helper()
	return askAdmin[T](t, p, path, http.Header{nodehttp.FreshHeader: {patience.String()}})
}

// cachedAdminAPI asks as the pages do, so a test must wait for what it expects. Even a first answer may be
// old, because a node polls its neighbours through the same cache.
func cachedAdminAPI[T any](t *testing.T, p *process, path string) T {
	t.Helper()
	return askAdmin[T](t, p, path, http.Header{})
}

func askAdmin[T any](t *testing.T, p *process, path string, header http.Header) (answer T) {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, "http://"+p.addr.AdminHTTP+"/api/v1"+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = header
	status, text := send(req)
	if err := json.Unmarshal([]byte(text), &answer); status != http.StatusOK || err != nil {
		t.Fatalf("GET %s: %d %s (%v)", path, status, text, err)
	}
	return answer
}

func runAction(t *testing.T, p *process, act admin.Action) (r admin.Result) {
	t.Helper()
	body, err := json.Marshal(act)
	if err != nil {
		t.Fatal(err)
	}
	status, answer := request("POST", "http://"+p.addr.AdminHTTP+"/api/v1/actions", strings.NewReader(string(body)))
	if err := json.Unmarshal([]byte(answer), &r); status != 200 || err != nil {
		t.Fatalf("%s: %d %s", act.Kind, status, answer)
	}
	return r
}

// mustRunAction runs an action and fails the test unless it succeeded on every node.
func mustRunAction(t *testing.T, p *process, act admin.Action) {
	t.Helper()
	if r := runAction(t, p, act); !r.OK {
		t.Fatalf("%s: %+v", act.Kind, r)
	}
}

// TestAdminActionsReachOtherNodes runs the actions through the third node and checks their effect on the other two.
func TestAdminActionsReachOtherNodes(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 3)
	one, two, three := nodes[0], nodes[1], nodes[2]
	at := one.addr.HTTP
	mustRunAction(t, three, admin.Action{Kind: admin.CreateTopic, Topic: "t", Nodes: []string{at, two.addr.HTTP}})
	mustRunAction(t, three, admin.Action{Kind: admin.CreateChannel, Topic: "t", Channel: "c"})
	for _, p := range []*process{one, two} {
		if p.topic("t").channel("c").Name != "c" {
			t.Fatalf("%s has no channel", p.addr.HTTP)
		}
	}
	mustRunAction(t, three, admin.Action{Kind: admin.PauseChannel, Topic: "t", Channel: "c"})
	if !one.topic("t").channel("c").Paused || !two.topic("t").channel("c").Paused {
		t.Error("the channel is not paused everywhere")
	}
	mustRunAction(t, three, admin.Action{Kind: admin.UnpauseChannel, Topic: "t", Channel: "c"})
	for range 3 {
		mustRunAction(t, three, admin.Action{Kind: admin.Publish, Topic: "t", Body: "hello", Nodes: []string{at}})
	}
	seen := adminAPI[admin.Peek](t, three, "/topics/t/channels/c/messages")
	if seen.Total != 3 || len(seen.Messages) != 3 || string(seen.Messages[0].Body) != "hello" {
		t.Errorf("got waiting messages %+v, want 3 with body hello", seen)
	}
	if d := adminAPI[admin.TopicDetail](t, two, "/topics/t"); d.Depth != 3 || len(d.OnNodes) != 2 {
		t.Errorf("got topic %+v, want depth 3 on 2 nodes", d)
	}
	checkInFlight(t, three, one)

	mustRunAction(t, three, admin.Action{Kind: admin.Tombstone, Topic: "t", Nodes: []string{at}})
	if !three.listsProducers("t", two) {
		t.Error("a tombstoned node is found")
	}
	mustRunAction(t, two, admin.Action{Kind: admin.Untombstone, Topic: "t", Nodes: []string{at}})
	testkit.Wait(t, "the node to be found again", func() bool { return three.listsProducers("t", one, two) })
	mustRunAction(t, three, admin.Action{Kind: admin.EmptyChannel, Topic: "t", Channel: "c"})
	if d := one.topic("t").channel("c").Depth; d != 0 {
		t.Errorf("got depth %d after emptying, want 0", d)
	}
	mustRunAction(t, three, admin.Action{Kind: admin.DeleteTopic, Topic: "t"})
	if one.topic("t").Name != "" || two.topic("t").Name != "" {
		t.Error("the topic is still there")
	}
	log := adminAPI[admin.Audit](t, one, "/audit")
	for _, e := range log.Events {
		if e.Through == "HTTP "+api.QuietAgent {
			t.Errorf("an action of the pages is also listed as a call by HTTP: %+v", e)
		}
	}
	if len(log.Entries) < 10 || (log.Entries[0].Action.Kind != admin.Untombstone && log.Entries[0].Action.Kind != admin.DeleteTopic) {
		t.Errorf("got %d audit entries, want at least 10 with an untombstone or delete first", len(log.Entries))
	}
}

// checkInFlight takes messages away from a consumer that keeps them, and then cuts its connection.
func checkInFlight(t *testing.T, through, at *process) {
	t.Helper()
	kept := make(chan *nsq.Message, 10)
	c := newConsumer(t, "t", "c", 3, func(m *nsq.Message) error {
		m.DisableAutoResponse()
		kept <- m
		return nil
	})
	if err := c.ConnectToNSQD(at.addr.TCP); err != nil {
		t.Fatal(err)
	}
	var had []*nsq.Message
	for range 3 {
		had = append(had, receive(t, kept))
	}
	testkit.Wait(t, "the consumer in the list", func() bool {
		return len(adminAPI[admin.ChannelDetail](t, through, "/topics/t/channels/c").ClientRows) == 1
	})
	client := adminAPI[admin.ChannelDetail](t, through, "/topics/t/channels/c").ClientRows[0]
	inFlight := adminAPI[admin.Peek](t, through, "/topics/t/channels/c/messages?state=in_flight")
	if len(inFlight.Messages) != 3 || inFlight.Messages[0].Client != client.RemoteAddress {
		t.Fatalf("got %+v in flight, want 3 messages of the one consumer", inFlight)
	}
	mustRunAction(t, through, admin.Action{Kind: admin.Move, Topic: "t", Channel: "c", To: "aside", IDs: []string{inFlight.Messages[0].ID},
		Nodes: []string{at.addr.HTTP}})
	if n := at.topic("aside").Depth; n != 1 {
		t.Errorf("topic aside has %d messages, want 1", n)
	}
	mustRunAction(t, through, admin.Action{Kind: admin.Requeue, Topic: "t", Channel: "c"})
	for range 2 {
		had = append(had, receive(t, kept)) // the same consumer has room again
	}
	mustRunAction(t, through, admin.Action{Kind: admin.Disconnect, Nodes: []string{at.addr.HTTP}, Client: client.RemoteAddress})
	c.Stop()
	for _, m := range had {
		m.Finish() // for which the library would wait half a minute
	}
}

// A node hangs and is then declared dead. The admin API must report it as missing and not wait long for it.
func TestAdminReportsUnreachableNode(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 3)
	one, three := nodes[0], nodes[2]
	mustRunAction(t, one, admin.Action{Kind: admin.CreateTopic, Topic: "t", Nodes: []string{one.addr.HTTP, three.addr.HTTP}})
	one.awaitProducers("t", one, three)
	three.hang()
	t.Cleanup(func() { three.Signal(syscall.SIGCONT) })
	testkit.Wait(t, "the node to be reported as missing", func() bool {
		v := cachedAdminAPI[admin.Overview](t, one, "/overview")
		return len(v.Missing) == 1 && v.Missing[0].Address == three.addr.HTTP && v.Answering == 2
	})
	testkit.Wait(t, "the node to be dead", func() bool {
		v := cachedAdminAPI[admin.Overview](t, one, "/overview")
		return len(v.Missing) == 1 && strings.Contains(v.Missing[0].Reason, "dead")
	})
	began := time.Now()
	cachedAdminAPI[admin.TopicDetail](t, one, "/topics/t")
	t.Logf("a page took %v with a dead node", time.Since(began))
	r := runAction(t, one, admin.Action{Kind: admin.PauseTopic, Topic: "t"})
	if r.OK || len(r.Nodes) != 2 {
		t.Errorf("pausing with a dead node: %+v", r)
	}
	three.Signal(syscall.SIGCONT)
	testkit.Wait(t, "the node to apply the pause", func() bool { return three.topic("t").Paused })
	testkit.Wait(t, "the node to be reported as present", func() bool {
		return len(cachedAdminAPI[admin.Overview](t, one, "/overview").Missing) == 0
	})
}

// TestStockNsqadminCallsWorkOnAnyNode makes the calls of a stock nsqadmin, with what it would do after each.
func TestStockNsqadminCallsWorkOnAnyNode(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	one, two := nodes[0], nodes[1]
	for _, call := range []struct{ method, address string }{
		{"POST", two.lookupd("/topic/create?topic=t%23ephemeral")},
		{"POST", two.lookupd("/topic/create?topic=t")},
		{"POST", two.lookupd("/channel/create?topic=t&channel=c")},
		{"GET", two.lookupd("/topics")},
		{"GET", two.lookupd("/lookup?topic=t")},
		{"GET", two.lookupd("/channels?topic=t")},
		{"POST", one.nsqd("/topic/create?topic=t")},
		{"POST", one.nsqd("/channel/create?topic=t&channel=c")},
		{"GET", two.lookupd("/nodes")},
		{"GET", one.nsqd("/info")},
		{"GET", one.nsqd("/stats?format=json&topic=t&include_clients=false")},
		{"GET", one.nsqd("/stats?format=json&topic=t&channel=c")},
		{"GET", one.nsqd("/stats?format=json&include_clients=false")},
		{"POST", one.nsqd("/channel/pause?topic=t&channel=c")},
		{"POST", one.nsqd("/channel/unpause?topic=t&channel=c")},
		{"POST", one.nsqd("/channel/empty?topic=t&channel=c")},
		{"POST", one.nsqd("/topic/pause?topic=t")},
		{"POST", one.nsqd("/topic/unpause?topic=t")},
		{"POST", one.nsqd("/topic/empty?topic=t")},
		{"POST", two.lookupd("/topic/tombstone?topic=t&node=" + strings.ReplaceAll(one.addr.HTTP, ":", "%3A"))},
		{"POST", one.nsqd("/topic/delete?topic=t")},
		{"POST", one.nsqd("/topic/create?topic=u")},
		{"POST", two.lookupd("/topic/delete?topic=u")},
		{"POST", one.nsqd("/topic/delete?topic=u")}, // after the mesh did it
	} {
		if status, answer := request(call.method, call.address, nil); status != http.StatusOK {
			t.Errorf("%s %s: %d %s", call.method, call.address, status, answer)
		}
		if strings.Contains(call.address, "topic/create?topic=u") {
			testkit.Wait(t, "the topic to be known", func() bool { return two.listsProducers("u", one) })
		}
	}
	var stats struct {
		Topics []struct {
			Latency  json.RawMessage `json:"e2e_processing_latency"`
			Channels []struct {
				Latency json.RawMessage `json:"e2e_processing_latency"`
			} `json:"channels"`
		} `json:"topics"`
	}
	post(t, one.nsqd("/topic/create?topic=w"), "")
	post(t, one.nsqd("/channel/create?topic=w&channel=c"), "")
	if err := json.Unmarshal([]byte(get(t, one.nsqd("/stats?format=json"))), &stats); err != nil {
		t.Fatal(err)
	}
	for _, topic := range stats.Topics { // a stock nsqadmin exits if a latency is missing
		for _, c := range topic.Channels {
			if !strings.HasPrefix(string(c.Latency), "{") || !strings.HasPrefix(string(topic.Latency), "{") {
				t.Errorf("got latencies %s and %s, want JSON objects", topic.Latency, c.Latency)
			}
		}
	}
}
