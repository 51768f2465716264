package server

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// benchWorkers are ways to consume jobs/c at node a, with 400 messages in flight. Each calls handle for each message until the
// benchmark ends.
var benchWorkers = []struct {
	name  string
	start func(b *testing.B, a, other Addresses, handle func())
}{
	{"go-nsq", func(b *testing.B, a, _ Addresses, handle func()) { consumeWithGoNSQ(b, a.TCP, handle) }},
	{"http", func(b *testing.B, a, _ Addresses, handle func()) { consumeOverHTTP(b, a.HTTP, a.HTTP, handle) }},
	{"http-answered-elsewhere", func(b *testing.B, a, other Addresses, handle func()) { consumeOverHTTP(b, a.HTTP, other.HTTP, handle) }},
}

func consumeWithGoNSQ(b *testing.B, address string, handle func()) {
	config := nsq.NewConfig()
	config.MaxInFlight = 400
	config.Logger = nil
	c, err := nsq.NewConsumer("jobs", "c", config)
	noError(b, err)
	c.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { handle(); return nil }))
	noError(b, c.ConnectToNSQD(address))
	b.Cleanup(c.Stop)
}

func consumeOverHTTP(b *testing.B, from, answerAt string, handle func()) {
	const loops = 4
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: loops}}
	post := func(url, body string, answer any) bool {
		req, _ := http.NewRequestWithContext(b.Context(), "POST", "http://"+url, strings.NewReader(body))
		resp, err := client.Do(req)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return resp.StatusCode == http.StatusOK && json.Unmarshal(text, answer) == nil
	}
	var running sync.WaitGroup
	b.Cleanup(running.Wait)
	for range loops {
		running.Go(func() {
			for got := new(api.Received); post(from+pollJobs+"&max=100&wait=5m", "", got); {
				var receipts strings.Builder
				for _, m := range got.Messages {
					handle()
					receipts.WriteString(m.Receipt + "\n")
				}
				post(answerAt+"/finish", receipts.String(), new(api.Receipts))
			}
		})
	}
}

// benchEachWorker runs measure for each way to consume, on a mesh of two nodes. Its put publishes messages of 200 bytes.
func benchEachWorker(b *testing.B, measure func(b *testing.B, put func(count int), start func(handle func()))) {
	for _, w := range benchWorkers {
		b.Run(w.name, func(b *testing.B) {
			a, other := startWith(b, func(o *Options) { o.MemQueueSize = 1 << 30 }, func(*Options) {})
			_, err := a.node.Channel("jobs", "c")
			noError(b, err)
			put := func(count int) {
				noError(b, a.broker.FindTopic("jobs").Put(slices.Repeat([]message.Message{{Body: strings.Repeat("x", 200)}}, count)))
			}
			measure(b, put, func(handle func()) {
				w.start(b, a.Addresses(), other.Addresses(), handle)
				testkit.Wait(b, "the worker to subscribe", func() bool { return len(a.clients()) > 0 })
			})
		})
	}
}

// BenchmarkWorkerBacklog measures the time for each message of a backlog. Node and worker share the process.
func BenchmarkWorkerBacklog(b *testing.B) {
	benchEachWorker(b, func(b *testing.B, put func(int), start func(func())) {
		var handled atomic.Int64
		done := make(chan struct{})
		put(b.N)
		b.ResetTimer()
		start(func() {
			if handled.Add(1) == int64(b.N) {
				close(done)
			}
		})
		<-done
		b.StopTimer()
	})
}

// BenchmarkWorkerLatency measures the median time from a publish to the handler of a waiting worker.
func BenchmarkWorkerLatency(b *testing.B) {
	benchEachWorker(b, func(b *testing.B, put func(int), start func(func())) {
		handled := make(chan time.Time, 1)
		start(func() { handled <- time.Now() })
		var all []time.Duration
		for b.Loop() {
			time.Sleep(time.Millisecond) // so that the worker waits again
			began := time.Now()
			put(1)
			all = append(all, (<-handled).Sub(began))
		}
		slices.Sort(all)
		b.ReportMetric(float64(all[len(all)/2]), "ns/op")
	})
}

// BenchmarkFinishWithNext measures the node's handler for a job of a worker with one handler, without net/http.
func BenchmarkFinishWithNext(b *testing.B) {
	n := startNode(b, func(o *Options) { o.MemQueueSize = 1 << 30 })
	_, err := n.node.Channel("jobs", "c")
	noError(b, err)
	noError(b, n.broker.FindTopic("jobs").Put(slices.Repeat([]message.Message{{Body: strings.Repeat("x", 100)}}, b.N+1)))
	const worker = "topic=jobs&channel=c&timeout=60000ms&client_id=worker"
	answer, receipt := httptest.NewRecorder(), new(bytes.Reader)
	n.nsqdAPI.ServeHTTP(answer, httptest.NewRequest("POST", "/receive?"+worker, nil))
	req := httptest.NewRequest("POST", "/finish?next=1&wait=100ms&"+worker, receipt)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		_, rest, found := bytes.Cut(answer.Body.Bytes(), []byte(`"receipt":"`))
		if !found {
			b.Fatalf("got %s", answer.Body)
		}
		receipt.Reset(rest[:bytes.IndexByte(rest, '"')])
		req.ContentLength = receipt.Size()
		answer.Body.Reset() // the receipt is read before the next answer overwrites it
		n.nsqdAPI.ServeHTTP(answer, req)
	}
}
