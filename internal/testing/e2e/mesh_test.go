package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// These helpers talk to nodes as users do: over HTTP and with the stock client.

var httpClient = &http.Client{Timeout: patience}

// startMesh starts n nodes that know each other.
func startMesh(t testing.TB, n int, flags ...string) []*process {
	t.Helper()
	nodes := []*process{startNode(t, t.TempDir(), flags...)}
	for len(nodes) < n {
		nodes = append(nodes, startNode(t, t.TempDir(), append(flags, "--gossip-seed="+nodes[0].addr.Gossip)...))
	}
	waitForNodes(t, n, nodes...)
	return nodes
}

// waitForNodes waits until each of the nodes lists n of them.
func waitForNodes(t testing.TB, n int, nodes ...*process) time.Duration {
	t.Helper()
	return testkit.Wait(t, fmt.Sprintf("%d nodes in /nodes", n), func() bool {
		return !slices.ContainsFunc(nodes, func(p *process) bool { return len(p.producers("/nodes")) != n })
	})
}

// request sends an HTTP request. If that fails, it returns status 0 and the text of the error.
func request(method, address string, body io.Reader) (status int, answer string) {
	req, err := http.NewRequest(method, address, body)
	if err != nil {
		return 0, err.Error()
	}
	return send(req)
}

// send is like request for one that the caller has built.
func send(req *http.Request) (status int, answer string) {
	resp, err := httpClient.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(b)
}

func get(t testing.TB, address string) string {
	t.Helper()
	status, answer := request(http.MethodGet, address, nil)
	if status != http.StatusOK {
		t.Fatalf("GET %s: %d %s", address, status, answer)
	}
	return answer
}

func post(t testing.TB, address, body string) string {
	t.Helper()
	status, answer := request(http.MethodPost, address, strings.NewReader(body))
	if status != http.StatusOK {
		t.Fatalf("POST %s: %d %s", address, status, answer)
	}
	return answer
}

func (p *process) nsqd(path string) string    { return "http://" + p.addr.HTTP + path }
func (p *process) lookupd(path string) string { return "http://" + p.addr.LookupHTTP + path }

// lookupAnswer is the JSON of /lookup and /nodes.
type lookupAnswer struct {
	Channels  []string
	Producers []struct {
		BroadcastAddress string `json:"broadcast_address"`
		TCPPort          int    `json:"tcp_port"`
		HTTPPort         int    `json:"http_port"`
		Topics           []string
		Tombstones       []bool
	}
}

// queryLookup gets a path from the lookup API. The answer is empty for an unknown topic.
func (p *process) queryLookup(path string) (a lookupAnswer) {
	status, answer := request(http.MethodGet, p.lookupd(path), nil)
	if status == http.StatusOK {
		if err := json.Unmarshal([]byte(answer), &a); err != nil {
			p.t.Errorf("GET %s: %v in %s", path, err, answer)
		}
	}
	return a
}

// producers returns the sorted TCP addresses that the lookup API lists at path.
func (p *process) producers(path string) []string {
	var all []string
	for _, one := range p.queryLookup(path).Producers {
		all = append(all, fmt.Sprintf("%s:%d", one.BroadcastAddress, one.TCPPort))
	}
	slices.Sort(all)
	return all
}

func lookupPath(topic string) string { return "/lookup?topic=" + url.QueryEscape(topic) }

// listsProducers reports whether p's /lookup lists exactly these nodes for a topic.
func (p *process) listsProducers(topic string, nodes ...*process) bool {
	var want []string
	for _, n := range nodes {
		want = append(want, n.addr.TCP)
	}
	slices.Sort(want)
	return slices.Equal(p.producers(lookupPath(topic)), want)
}

func (p *process) stats() []api.Topic {
	p.t.Helper()
	var all api.Stats
	if err := json.Unmarshal([]byte(get(p.t, p.nsqd("/stats?format=json"))), &all); err != nil {
		p.t.Fatal(err)
	}
	return all.Topics
}

// topicStats is a topic in /stats, whose channels can be found by name.
type topicStats api.Topic

// topic returns the statistics of a topic, or the zero value if the node does not have it.
func (p *process) topic(name string) topicStats {
	p.t.Helper()
	for _, one := range p.stats() {
		if one.Name == name {
			return topicStats(one)
		}
	}
	return topicStats{}
}

// channelStats is the state of a channel, without the counters that only grow, so that tests can compare it whole.
type channelStats struct {
	Name                               string
	Depth, InFlight, Deferred, Clients int
	Paused                             bool
}

func (s topicStats) channel(name string) channelStats {
	for _, c := range s.Channels {
		if c.Name == name {
			return channelStats{name, int(c.Depth), int(c.InFlight), int(c.Deferred), int(c.ClientCount), c.Paused}
		}
	}
	return channelStats{}
}

// awaitConsumers waits until a channel has n consumers. go-nsq counts as connected before the node has read its SUB.
func (p *process) awaitConsumers(topic, channel string, n int) {
	p.t.Helper()
	testkit.Wait(p.t, fmt.Sprintf("%d consumers of %s/%s", n, topic, channel), func() bool {
		return p.topic(topic).channel(channel).Clients == n
	})
}

// awaitProducers waits until p's /lookup lists exactly these nodes for a topic.
func (p *process) awaitProducers(topic string, nodes ...*process) {
	p.t.Helper()
	testkit.Wait(p.t, "the producers of "+topic, func() bool { return p.listsProducers(topic, nodes...) })
}

// clientConfig is go-nsq's default, without the limit of one second for a dial or a write.
func clientConfig() *nsq.Config {
	cfg := nsq.NewConfig()
	cfg.DialTimeout, cfg.WriteTimeout = patience, patience
	cfg.Logger = nil // go-nsq logs much about killed nodes
	return cfg
}

func newProducer(t testing.TB, address string) *nsq.Producer {
	t.Helper()
	p, err := nsq.NewProducer(address, clientConfig())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Stop)
	return p
}

// newConsumer returns an unconnected consumer. It polls lookups often enough for quick tests, but without keeping the nodes busy.
func newConsumer(t testing.TB, topic, channel string, inFlight int, handle nsq.HandlerFunc, changes ...func(*nsq.Config)) *nsq.Consumer {
	t.Helper()
	cfg := clientConfig()
	cfg.MaxInFlight = inFlight
	cfg.LookupdPollInterval = 200 * time.Millisecond
	cfg.LookupdPollJitter = 0
	cfg.MaxAttempts = 0
	cfg.MaxBackoffDuration = 0
	for _, change := range changes {
		change(cfg)
	}
	cfg.Logger = nil
	c, err := nsq.NewConsumer(topic, channel, cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.AddHandler(handle)
	t.Cleanup(func() {
		c.Stop()
		<-c.StopChan
	})
	return c
}

// receive returns the next value of a channel, and fails the test if none arrives in time.
func receive[T any](t testing.TB, from <-chan T) (got T) {
	t.Helper()
	select {
	case got = <-from:
	case <-time.After(patience):
		t.Fatal("timed out waiting for a message")
	}
	return got
}
