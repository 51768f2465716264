package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

var httpWorkerFigures = flag.Bool("http-worker-figures", false, "run TestHTTPWorkerFigures, which takes under a minute and wants a machine that is not busy")

// TestHTTPWorkerFigures compares workers over HTTP with consumers over TCP.
func TestHTTPWorkerFigures(t *testing.T) {
	if !*httpWorkerFigures {
		t.Skip("only with -http-worker-figures")
	}
	t.Run("rate", measureReceiveRate)
	t.Run("latency", measureReceiveLatency)
	t.Run("memory", measureWaitingMemory)
}

// receiver is a worker of the channel c that does no work, over connections that it keeps.
type receiver struct {
	t      *testing.T
	node   *process
	client *http.Client
}

func newReceiver(t *testing.T, node *process) receiver {
	client := &http.Client{Transport: &http.Transport{}, Timeout: patience}
	t.Cleanup(client.CloseIdleConnections)
	return receiver{t, node, client}
}

// call posts a request and decodes its answer. It may be called from any goroutine.
func (r receiver) call(path, body string, into any) {
	answer, err := r.client.Post(r.node.nsqd(path), "", strings.NewReader(body))
	if err != nil {
		r.t.Error(err)
		return
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode != http.StatusOK || json.Unmarshal(text, into) != nil {
		r.t.Errorf("%s: %s, %v: %.200s", path, answer.Status, err, text)
	}
}

func (r receiver) receive(query string) (receipts []string) {
	var answer struct {
		Messages []struct{ Receipt, Body string }
	}
	r.call("/receive?channel=c&"+query, "", &answer)
	for _, m := range answer.Messages {
		receipts = append(receipts, m.Receipt)
	}
	return receipts
}

func (r receiver) finish(receipts []string) int64 {
	var answer struct{ Accepted int64 }
	r.call("/finish", strings.Join(receipts, "\n"), &answer)
	return answer.Accepted
}

// measureReceiveRate works off a backlog of 200-byte messages, with eight handlers and 800 messages in flight either way.
// Both ways take turns, because the speed of a machine changes within seconds.
func measureReceiveRate(t *testing.T) {
	const rounds, turn = 3, 1500 * time.Millisecond
	withBacklog := func(consume func(*process) []float64) []float64 {
		node := startNode(t, t.TempDir(), inMemory(t), "--mem-queue-size=10000000")
		defer node.Kill()
		post(t, node.nsqd("/topic/create?topic=t"), "")
		post(t, node.nsqd("/channel/create?topic=t&channel=c"), "")
		benchFigures(t, "pub", "--seconds=60", "--count=400000", "--topic=t", "--address="+node.addr.TCP)
		return consume(node)
	}
	config := nsq.NewConfig()
	config.MaxInFlight = 400
	goNSQ := goClient{consumer: func() subscriber {
		config.Logger = nil
		c, _ := nsq.NewConsumer("t", "c", config)
		return c
	}}
	var ratios []float64
	for range rounds {
		tcp := withBacklog(func(node *process) []float64 { return consumeFor(t, node, goNSQ, turn) })
		web := withBacklog(func(node *process) []float64 { return receiveFor(t, node, turn) })
		t.Logf("go-nsq %.0f/s, %.2f us; max=100 %.0f/s, %.2f us", tcp[0], tcp[1], web[0], web[1])
		ratios = append(ratios, web[0]/tcp[0])
	}
	t.Logf("| rate with max=100 | %.2f times that of go-nsq |", median(ratios))
}

func receiveFor(t *testing.T, node *process, d time.Duration) []float64 {
	return measureClient(t, node, func() int64 {
		var finished atomic.Int64
		var all sync.WaitGroup
		end := time.Now().Add(d)
		for range 8 {
			r := newReceiver(t, node)
			all.Go(func() {
				for time.Now().Before(end) {
					receipts := r.receive("topic=t&max=100")
					if len(receipts) == 0 {
						return
					}
					finished.Add(r.finish(receipts))
				}
			})
		}
		all.Wait()
		return finished.Load()
	})
}

// measureReceiveLatency measures the time from a publish until a waiting worker has the message.
func measureReceiveLatency(t *testing.T) {
	const messages = 300
	nodes := startMesh(t, 2, inMemory(t)) // an fsync would hide the difference
	arrived := make(chan time.Time, 1)
	consumer := newConsumer(t, "tcp", "c", 1, func(*nsq.Message) error {
		arrived <- time.Now()
		return nil
	})
	if err := consumer.ConnectToNSQD(nodes[0].addr.TCP); err != nil {
		t.Fatal(err)
	}
	r := newReceiver(t, nodes[0])
	for i, where := range []string{"at the worker's node", "at another node"} {
		producer := newProducer(t, nodes[i].addr.TCP)
		measure := func(topic string) time.Duration {
			time.Sleep(5 * time.Millisecond) // for the worker to wait
			begin := time.Now()
			if err := producer.Publish(topic, make([]byte, 200)); err != nil {
				t.Fatal(err)
			}
			return receive(t, arrived).Sub(begin)
		}
		var tcp, web []time.Duration
		for range messages {
			tcp = append(tcp, measure("tcp"))
			var worker sync.WaitGroup
			worker.Go(func() {
				receipts := r.receive("topic=http&wait=20s")
				arrived <- time.Now()
				r.finish(receipts)
			})
			web = append(web, measure("http"))
			worker.Wait()
		}
		slices.Sort(tcp)
		slices.Sort(web)
		for _, percent := range []int{50, 99} {
			at := messages * percent / 100
			t.Logf("| latency of %d %%, published %s | %.2f times that of go-nsq | %v instead of %v |", percent, where,
				float64(web[at])/float64(tcp[at]), web[at].Round(time.Microsecond), tcp[at].Round(time.Microsecond))
		}
	}
}

// measureWaitingMemory measures by how much idle workers raise a node's resident memory.
func measureWaitingMemory(t *testing.T) {
	const workers = 10_000
	growth := func(address func(*process) string, greeting func(worker int) string) float64 {
		node := startNode(t, t.TempDir(), "--log-level=warn")
		defer node.Kill()
		post(t, node.nsqd("/topic/create?topic=t"), "")
		post(t, node.nsqd("/channel/create?topic=t&channel=c"), "")
		_, before := node.memory()
		for i := range workers {
			conn, err := net.Dial("tcp", address(node))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			fmt.Fprint(conn, greeting(i))
		}
		testkit.Wait(t, "all workers to wait", func() bool { return node.topic("t").Channels[0].ReadyCount == workers })
		node.memory() // buffers in pools outlast one collection
		_, after := node.memory()
		return float64(after - before)
	}
	tcp := growth(func(p *process) string { return p.addr.TCP }, func(int) string { return "  V2SUB t c\nRDY 1\n" })
	web := growth(func(p *process) string { return p.addr.HTTP }, func(worker int) string {
		return fmt.Sprintf("POST /receive?topic=t&channel=c&wait=5m&client_id=w%d HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n\r\n", worker)
	})
	t.Logf("| memory of %d waiting requests | %.2f times that of TCP consumers | %.0f MB instead of %.0f MB |", workers, web/tcp, web, tcp)
}
