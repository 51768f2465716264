package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestMessagesSurviveAKillWithoutAnyPolicy(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*testing.T) *process{
		"nsqmesh serve": func(t *testing.T) *process { return newNode(t, t.TempDir()) },
		"named nsqd":    newNodeNamedNsqd,
		"a sidecar": func(t *testing.T) *process {
			seed := startNode(t, t.TempDir()).addr.Gossip
			return newNode(t, t.TempDir(), append(fixedPorts(t), "--sidecar", "--gossip-seed="+seed)...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := prepare(t)
			node.start()
			want := slices.Concat(leaveUnfinished(t, node), publishInEveryWay(t, node))
			node.Kill()
			node.start()

			arrived := newBodySet()
			consumer := newConsumer(t, "orders", "c", len(want), func(m *nsq.Message) error {
				arrived.add(string(m.Body))
				return nil
			})
			if err := consumer.ConnectToNSQD(node.addr.TCP); err != nil {
				t.Fatal(err)
			}
			arrived.await(t, "orders/c", want)
		})
	}
}

// newNodeNamedNsqd is like newNode for a program that has taken the place of a stock nsqd.
func newNodeNamedNsqd(t *testing.T) *process {
	link := filepath.Join(t.TempDir(), "nsqd")
	if err := os.Symlink(program, link); err != nil {
		t.Fatal(err)
	}
	node := newNode(t, t.TempDir())
	node.program, node.flags = link, slices.DeleteFunc(node.flags, func(word string) bool { return word == "serve" })
	return node
}

// leaveUnfinished leaves one message of orders/c in flight and one requeued, and returns their bodies.
func leaveUnfinished(t *testing.T, node *process) []string {
	consumer := subscribe(t, node, "orders", "c")
	consumer.Send("RDY 2\n")
	post(t, node.nsqd("/mpub?topic=orders"), "requeued\nin flight")
	consumer.Sendf("RDY 0\nREQ %s %d\n", consumer.Messages(2)[0].ID, deferral.Milliseconds())
	testkit.Wait(t, "the requeue", func() bool { return node.topic("orders").channel("c").InFlight == 1 })
	return []string{"requeued", "in flight"}
}

// publishInEveryWay publishes to orders by each command and route, and returns the acknowledged bodies.
func publishInEveryWay(t *testing.T, node *process) []string {
	producer := newProducer(t, node.addr.TCP)
	for _, err := range []error{
		producer.Publish("orders", []byte("PUB")),
		producer.MultiPublish("orders", [][]byte{[]byte("MPUB 1"), []byte("MPUB 2")}),
		producer.DeferredPublish("orders", time.Second, []byte("DPUB")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	post(t, node.nsqd("/pub?topic=orders"), "/pub")
	post(t, node.nsqd("/pub?topic=orders&defer=1000"), "/pub, deferred")
	post(t, node.nsqd("/mpub?topic=orders"), "/mpub 1\n/mpub 2")
	return []string{"PUB", "MPUB 1", "MPUB 2", "DPUB", "/pub", "/pub, deferred", "/mpub 1", "/mpub 2"}
}
