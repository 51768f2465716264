package e2e

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// These tests check the statements of docs/migration.md and docs/appendix/differences.md that need one or more whole nodes.

func TestEdgeCaseRequestsMatchMigrationDocs(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir(), "--gossip-address=", "--max-body-size=1000", "--max-msg-size=900")
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	large := binaryBatch([][]byte{make([]byte, 600), make([]byte, 600)})
	for name, c := range map[string]struct {
		method, address, body string
		status                int
		answer                string
	}{
		"the block rate":            {"PUT", node.nsqd("/debug/setblockrate?rate=0"), "", 200, ""},
		"memory to be freed":        {"POST", node.nsqd("/debug/freememory"), "", 200, ""},
		"a lookup of a star":        {"GET", node.lookupd("/lookup?topic=*"), "", 404, `{"message":"TOPIC_NOT_FOUND"}`},
		"the channels of a star":    {"GET", node.lookupd("/channels?topic=*"), "", 200, `{"channels":[]}`},
		"the delete of a star":      {"POST", node.lookupd("/topic/delete?topic=*"), "", 200, ""},
		"an endless batch":          {"POST", node.nsqd("/mpub?binary=true&topic=orders"), string(large), 413, `{"message":"BAD_MESSAGE"}`},
		"a list of no auth servers": {"GET", node.nsqd("/config/auth_http_addresses"), "", 200, "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			lengthless := io.MultiReader(strings.NewReader(c.body))
			if status, answer := request(c.method, c.address, lengthless); status != c.status || answer != c.answer {
				t.Errorf("got %d %s, want %d %s", status, answer, c.status, c.answer)
			}
		})
	}
	if !node.knowsTopic("orders") || node.topic("orders").Depth != 0 {
		t.Errorf("the topic is now %+v", node.topic("orders"))
	}
}

// A consumer does not bring back what was deleted a moment ago; a producer does.
func TestConsumerDoesNotRecreateDeletedTopic(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	post(t, nodes[0].nsqd("/pub?topic=orders"), "x")
	testkit.Wait(t, "the topic", func() bool { return nodes[1].listsProducers("orders", nodes[0]) })
	post(t, nodes[1].lookupd("/topic/delete?topic=orders"), "")
	testkit.Wait(t, "its end", func() bool { return nodes[0].topic("orders").Name == "" && !nodes[0].knowsTopic("orders") })
	consumer := testkit.Dial(t, nodes[0].addr.TCP)
	consumer.Send("SUB orders c\n")
	const refusal = "E_SUB_FAILED SUB failed topic was deleted a moment ago; " +
		"subscribers are refused for 45 s after a delete, unless you create the topic or publish to it"
	if answer := consumer.Answer(); answer != refusal {
		t.Errorf("SUB: %s", answer)
	}
	post(t, nodes[0].nsqd("/pub?topic=orders"), "y")
	consumer = testkit.Dial(t, nodes[0].addr.TCP)
	consumer.Send("SUB orders c\nRDY 1\n")
	if m := consumer.Message(); m.Body != "y" {
		t.Errorf("got %+v, want body y", m)
	}
}

// A delete or pause on one node applies to all. A tombstoned node deletes only its own topic.
func TestDeletesAndPausesApplyToAllNodes(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	for _, n := range nodes {
		post(t, n.nsqd("/topic/create?topic=orders"), "")
		post(t, n.nsqd("/channel/create?topic=orders&channel=c"), "")
	}
	testkit.Wait(t, "both producers", func() bool {
		return nodes[0].listsProducers("orders", nodes...) && nodes[1].listsProducers("orders", nodes...)
	})
	one, two := nodes[0], nodes[1]
	post(t, one.nsqd("/channel/pause?topic=orders&channel=c"), "")
	testkit.Wait(t, "the pause", func() bool { return two.topic("orders").channel("c").Paused })
	post(t, two.nsqd("/channel/unpause?topic=orders&channel=c"), "")
	testkit.Wait(t, "its end", func() bool { return !one.topic("orders").channel("c").Paused })

	tombstone := fmt.Sprintf("/topic/tombstone?topic=orders&node=%s", one.addr.HTTP)
	post(t, two.lookupd(tombstone), "")
	testkit.Wait(t, "the tombstone", func() bool { return one.listsProducers("orders", two) })
	post(t, one.nsqd("/topic/delete?topic=orders"), "")
	if one.topic("orders").Name != "" {
		t.Error("the topic is still there")
	}
	post(t, two.nsqd("/pub?topic=later"), "x") // a delete would be gossiped before this topic
	testkit.Wait(t, "the later topic on the other node", func() bool { return one.listsProducers("later", two) })
	if two.topic("orders").Name == "" {
		t.Error("a tombstoned node deletes the topic of the others")
	}
	post(t, one.nsqd("/topic/create?topic=orders"), "")
	testkit.Wait(t, "the new topic", func() bool { return two.listsProducers("orders", nodes...) })
	post(t, two.nsqd("/topic/delete?topic=orders&scope=mesh"), "")
	testkit.Wait(t, "its end everywhere", func() bool { return one.topic("orders").Name == "" })
	if status, _ := request(http.MethodPost, one.nsqd("/pub?topic=orders"), strings.NewReader("x")); status != http.StatusOK {
		t.Errorf("/pub after the delete: %d", status)
	}
}

// A program that was written for nsqd, on one node: nothing in it knows of a mesh.
func TestNSQProgramsWorkUnchanged(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir())
	got := make(chan string, 10)

	producer := newProducer(t, node.addr.TCP)
	if err := producer.Publish("test", []byte("hello world over TCP")); err != nil {
		t.Fatal(err)
	}
	if answer := post(t, node.nsqd("/pub?topic=test"), "hello world 1"); answer != "OK" {
		t.Errorf("/pub answered %q", answer)
	}
	text := get(t, node.nsqd("/stats"))
	if !strings.Contains(text, "[test           ] depth: 2 ") {
		t.Errorf("/stats does not show the topic with its messages:\n%s", text)
	}

	consumer := newConsumer(t, "test", "print", 10, func(m *nsq.Message) error {
		got <- string(m.Body)
		return nil
	})
	if err := consumer.ConnectToNSQD(node.addr.TCP); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"hello world over TCP", "hello world 1"} {
		if body := receive(t, got); body != want {
			t.Errorf("got %q, want %q", body, want)
		}
	}
	testkit.Wait(t, "a channel with nothing left", func() bool {
		return node.topic("test").channel("print") == channelStats{Name: "print", Clients: 1}
	})
	if text := get(t, node.nsqd("/stats")); !strings.Contains(text, "[print                    ] depth: 0 ") {
		t.Errorf("/stats does not show the channel:\n%s", text)
	}
}
