package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestOnlyDurableTopicsMayDeferForWeeks(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir())
	post(t, node.lookupd("/policy/change?pattern=*"), `{"max-defer":"30d"}`)
	post(t, node.lookupd("/policy/change?pattern=clicks"), `{"durability":"memory"}`)
	for _, c := range []struct {
		topic string
		delay time.Duration
		taken bool
	}{{"orders", 29 * day, true}, {"orders", 31 * day, false}, {"clicks", time.Hour, true}, {"clicks", day, false}} {
		status, _ := publishDeferred(node, c.topic, c.delay)
		err := newProducer(t, node.addr.TCP).DeferredPublish(c.topic, c.delay, []byte("x"))
		if (status == http.StatusOK) != c.taken || (err == nil) != c.taken {
			t.Errorf("%+v: got status %d by HTTP and %v by TCP", c, status, err)
		}
	}
}

const day = 24 * time.Hour

func publishDeferred(node *process, topic string, delay time.Duration) (status int, answer string) {
	path := fmt.Sprintf("/pub?topic=%s&defer=%d", url.QueryEscape(topic), delay.Milliseconds())
	return request(http.MethodPost, node.nsqd(path), strings.NewReader("x"))
}

func TestOnlyHTTPDefersForAYearAndOnlyOnStoredTopics(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir())
	raised, lowered := startNode(t, t.TempDir(), "--max-req-timeout=2h"), startNode(t, t.TempDir(), "--max-req-timeout=10m")
	post(t, node.lookupd("/policy/change?pattern=clicks"), `{"durability":"memory"}`)
	post(t, lowered.lookupd("/policy/change?pattern=reminders"), `{"max-defer":"30d"}`)
	subscribeRaw(t, node, "news", "screen#ephemeral")
	for _, c := range []struct {
		node    *process
		topic   string
		delay   time.Duration
		refusal string
	}{
		{node, "orders", 366 * day, ""},
		{node, "orders", 366*day + time.Millisecond, "366 days"},
		{node, "clicks", day, "durability=memory"},
		{node, "scratch#ephemeral", day, "is ephemeral"},
		{node, "news", day, "only ephemeral channels"},
		{node, "news", time.Hour, ""},
		{raised, "orders", 366 * day, ""},
		{lowered, "orders", 11 * time.Minute, "10m0s; the policy setting max-defer"},
		{lowered, "reminders", day, ""},
	} {
		status, answer := publishDeferred(c.node, c.topic, c.delay)
		if (status == http.StatusOK) != (c.refusal == "") || !strings.Contains(answer, c.refusal) {
			t.Errorf("%s for %v: got %d %s, want %q", c.topic, c.delay, status, answer, c.refusal)
		}
	}
	if err := newProducer(t, node.addr.TCP).DeferredPublish("orders", 2*time.Hour, []byte("x")); err == nil {
		t.Error("DPUB took a delay that nsqd refuses")
	}
}

// subscribeRaw returns a connection that is ready for one message.
func subscribeRaw(t *testing.T, node *process, topic, channel string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", node.addr.TCP)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "  V2SUB %s %s\nRDY 1\n", topic, channel)
	if _, answer, err := nsq.ReadUnpackedResponse(conn, 0); string(answer) != "OK" {
		t.Fatalf("SUB got %q, %v", answer, err)
	}
	return conn
}

// readID returns the id of a connection's next message.
func readID(t *testing.T, conn net.Conn) string {
	t.Helper()
	_, frame, err := nsq.ReadUnpackedResponse(conn, 0)
	if err != nil {
		t.Fatal(err)
	}
	m, err := nsq.DecodeMessage(frame)
	if err != nil {
		t.Fatal(err)
	}
	return string(m.ID[:])
}

// receiveOne returns the receipt of the next message in a topic's channel c.
func receiveOne(t *testing.T, node *process, topic string) string {
	t.Helper()
	var got struct{ Messages []struct{ Receipt string } }
	answer := post(t, node.nsqd("/receive?channel=c&wait=20s&topic="+topic), "")
	if err := json.Unmarshal([]byte(answer), &got); err != nil || len(got.Messages) != 1 {
		t.Fatalf("%s: received %s", topic, answer)
	}
	return got.Messages[0].Receipt
}

// The worker is at another node than its job, so that each delay also passes the relay.
func TestOnlyAPlainRequeueIsCutToAnHour(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	setPolicy(t, nodes, "capped*", `{"max-defer":"48h"}`)
	byHTTP := func(verb, delay string) func(topic string) {
		return func(topic string) {
			post(t, nodes[1].nsqd("/"+verb+"?delay="+delay+"&receipt="+receiveOne(t, nodes[1], topic)), "")
		}
	}
	byTCP := func(suffix string) func(topic string) {
		return func(topic string) {
			conn := subscribeRaw(t, nodes[1], topic, "c")
			fmt.Fprintf(conn, "REQ %s %d%s\n", readID(t, conn), day.Milliseconds(), suffix)
		}
	}
	for _, c := range []struct {
		topic  string
		answer func(topic string)
		want   time.Duration
		warns  bool
	}{
		{"postponed", byHTTP("postpone", "24h"), day, false},
		{"failed", byHTTP("fail", "24h"), day, false},
		{"beyond", byHTTP("postpone", "10000h"), 366 * day, true},
		{"capped-http", byHTTP("fail", "72h"), 2 * day, true},
		{"plain", byTCP(""), time.Hour, false},
		{"unknown-word", byTCP(" soon"), time.Hour, false},
		{"extended", byTCP(" postpone"), day, false},
		{"capped-plain", byTCP(""), day, false},
	} {
		post(t, nodes[0].nsqd("/pub?topic="+c.topic), "x")
		c.answer(c.topic)
		if left := awaitDeferred(t, nodes[0], c.topic); left > c.want || left < c.want-10*time.Minute {
			t.Errorf("%s is due in %v, want %v", c.topic, left, c.want)
		}
		warned := func() bool { return strings.Contains(nodes[1].Log.String(), "message-ttl topic="+c.topic+" ") }
		if c.warns {
			testkit.Wait(t, "a warning about "+c.topic, warned)
		} else if warned() {
			t.Errorf("got a warning about %s", c.topic)
		}
	}
}

// awaitDeferred returns the time until the only message of the channel c is due.
func awaitDeferred(t *testing.T, node *process, topic string) time.Duration {
	t.Helper()
	var peek api.Peek
	testkit.Wait(t, "a deferred message in "+topic, func() bool {
		_ = json.Unmarshal([]byte(get(t, node.nsqd("/channel/peek?state=deferred&channel=c&topic="+topic))), &peek)
		return len(peek.Messages) == 1
	})
	return time.Duration(peek.Messages[0].LeftMs) * time.Millisecond
}
