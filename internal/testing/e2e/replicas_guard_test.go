package e2e

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// These guards compare the CPU time of three nodes in two situations. Their limits lie a fifth to a third above what the
// nodes need. make bench-guard runs them.

// guardPolicies gives three replicas to all topics, and a key to those whose names begin with "ordered".
const guardPolicies = `
[policy."*"]
replicas = 3

[policy."ordered*"]
key = "bytes:0-4"
`

// startGuarded starts three nodes with a config file, and returns them when each has its replicated journal.
func startGuarded(t *testing.T, config string) []*process {
	t.Helper()
	if !*guard {
		t.Skip("only with -guard")
	}
	return startReplicas(t, "--config="+config).nodes
}

// createByPublishing creates n topics whose names begin with prefix, and leaves a message in each.
func createByPublishing(t *testing.T, node *process, prefix string, n int) (topics []string) {
	const atOnce = 32
	var creating sync.WaitGroup
	slots := make(chan struct{}, atOnce)
	for i := range n {
		topic := fmt.Sprint(prefix, i)
		topics = append(topics, topic)
		slots <- struct{}{}
		creating.Go(func() {
			defer func() { <-slots }()
			if !testkit.Poll(patience, time.Second, func() bool {
				status, _ := request(http.MethodPost, node.nsqd("/pub?topic="+topic), strings.NewReader("first"))
				return status == http.StatusOK
			}) {
				t.Errorf("topic %s takes no message", topic)
			}
		})
	}
	creating.Wait()
	return topics
}

// TestOrderedTopicsGuard compares 100 ordered topics with 100 plain ones. All clients use one node, so most of the ordered
// messages are forwarded to their homes and relayed back.
func TestOrderedTopicsGuard(t *testing.T) {
	const topics, limit = 100, 2.7
	nodes := startGuarded(t, tempFile(t, guardPolicies))
	plain, ordered := newTopicLoad(t, nodes, "plain", topics), newTopicLoad(t, nodes, "ordered", topics)
	var ratios []float64
	for range 3 * guardRounds { // three raft groups make a round vary more
		ratios = append(ratios, ordered.cost()/plain.cost())
	}
	ratio := median(ratios)
	t.Logf("a message of an ordered topic takes %.2f times the CPU of a plain one (limit %.1f; rounds %.2f)", ratio, limit, ratios)
	if ratio > limit {
		t.Errorf("that is more than %.1f", limit)
	}
}

// topicLoad is a producer and a consumer for each of some topics, all at the first node of a mesh.
type topicLoad struct {
	t        *testing.T
	nodes    []*process
	topics   []string
	producer *nsq.Producer
	missing  atomic.Int64 // messages that are published and not consumed
}

func newTopicLoad(t *testing.T, nodes []*process, prefix string, topics int) *topicLoad {
	l := &topicLoad{t: t, nodes: nodes, topics: createByPublishing(t, nodes[0], prefix, topics), producer: newProducer(t, nodes[0].addr.TCP)}
	l.missing.Store(int64(topics))
	for _, topic := range l.topics {
		c := newConsumer(t, topic, "c", 1000, func(*nsq.Message) error { l.missing.Add(-1); return nil })
		if err := c.ConnectToNSQD(nodes[0].addr.TCP); err != nil {
			t.Fatal(err)
		}
	}
	l.cost() // so that links and buffers exist
	return l
}

// cost passes messages through the topics, and returns the CPU time that the nodes have needed for that.
func (l *topicLoad) cost() float64 {
	before := cpuOf(l.t, l.nodes)
	l.pass(30, 256)
	return (cpuOf(l.t, l.nodes) - before).Seconds()
}

// pass publishes bursts of messages of 1 kB, each after the last one is confirmed, and waits until all are consumed.
func (l *topicLoad) pass(bursts, underWay int) {
	done := make(chan *nsq.ProducerTransaction, underWay)
	for burst := range bursts {
		l.missing.Add(int64(underWay))
		for i := burst * underWay; i < (burst+1)*underWay; i++ {
			if err := l.producer.PublishAsync(l.topics[i%len(l.topics)], fmt.Appendf(nil, "%-1024d", i), done); err != nil {
				l.t.Fatal(err)
			}
		}
		for range underWay {
			if err := receive(l.t, done).Error; err != nil {
				l.t.Fatal(err)
			}
		}
	}
	testkit.Wait(l.t, "all messages", func() bool { return l.missing.Load() <= 0 })
}

// startWithIdleTopics returns a mesh that has n ordered and n scheduled topics. The schedules come with a restart, when
// their topics have homes. Otherwise the first two nodes would get those, and spend the test on moving some to the third.
func startWithIdleTopics(t *testing.T, n int) []*process {
	config := tempFile(t, guardPolicies+"[policy.\"daily*\"]\nkey = \"bytes:0-4\"\n")
	nodes := startGuarded(t, config)
	createByPublishing(t, nodes[0], "ordered", n)
	policies := []byte(guardPolicies)
	for _, topic := range createByPublishing(t, nodes[0], "daily", n) {
		policies = fmt.Appendf(policies, "[policy.%s]\nschedule = \"0 3 * * *\"\n", topic)
	}
	if err := os.WriteFile(config, policies, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, p := range nodes {
		p.stop()
	}
	for _, p := range nodes {
		p.start()
	}
	waitForNodes(t, len(nodes), nodes...)
	return nodes
}

// TestIdleTopicsGuard compares an idle mesh that has many ordered and many scheduled topics with one that has one of each.
// Both run at the same time, so that the machine's load affects both.
func TestIdleTopicsGuard(t *testing.T) {
	const many, limit = 2500, 1.7
	small, large := startWithIdleTopics(t, 1), startWithIdleTopics(t, many)
	time.Sleep(time.Minute) // for the first samples, and the snapshots of idle journals
	smallBefore, largeBefore := cpuOf(t, small), cpuOf(t, large)
	const period = 2 * time.Minute // in which each periodic task runs, Go's garbage collector too
	time.Sleep(period)
	smallCPU, largeCPU := cpuOf(t, small)-smallBefore, cpuOf(t, large)-largeBefore
	percent := func(used time.Duration) float64 { return 100 * used.Seconds() / period.Seconds() / float64(len(small)) }
	ratio := float64(largeCPU) / float64(smallCPU)
	t.Logf("%d idle topics of each kind take %.2f times the CPU of one (limit %.1f; %.1f and %.1f %% of a core for a node)",
		many, ratio, limit, percent(largeCPU), percent(smallCPU))
	if ratio > limit {
		t.Errorf("that is more than %.1f", limit)
	}
}
