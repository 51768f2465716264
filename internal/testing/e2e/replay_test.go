package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// postBodies publishes messages on a node and returns them.
func postBodies(t *testing.T, node *process, topic, prefix string, n int) (all []string) {
	t.Helper()
	for i := range n {
		all = append(all, fmt.Sprintf("%s-%d", prefix, i))
	}
	post(t, node.nsqd("/mpub?topic="+topic), strings.Join(all, "\n"))
	return all
}

// reader consumes a channel of the whole mesh and notes what comes.
type reader struct {
	mu  sync.Mutex
	got map[string]int
}

func readChannel(t *testing.T, channel string, nodes []*process) *reader {
	t.Helper()
	r := &reader{got: map[string]int{}}
	c := newConsumer(t, "orders", channel, 50, func(m *nsq.Message) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.got[string(m.Body)]++
		return nil
	})
	var lookups []string
	for _, n := range nodes {
		lookups = append(lookups, n.addr.LookupHTTP)
	}
	if err := c.ConnectToNSQLookupds(lookups); err != nil {
		t.Fatal(err)
	}
	return r
}

// await waits until all of some messages have come, and nothing else, and forgets them.
func (r *reader) await(t *testing.T, what string, want []string) {
	t.Helper()
	testkit.Wait(t, what, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return !slices.ContainsFunc(want, func(body string) bool { return r.got[body] == 0 })
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	for body := range r.got {
		if !slices.Contains(want, body) {
			t.Errorf("%s: %s came as well", what, body)
		}
	}
	clear(r.got)
}

func replayAll(t *testing.T, node *process, channel, from string) (answer api.Replay) {
	t.Helper()
	if err := json.Unmarshal([]byte(post(t, node.lookupd("/channel/replay?topic=orders&channel="+channel+"&from="+from), "")), &answer); err != nil {
		t.Fatal(err)
	}
	for _, n := range answer.Nodes {
		if n.Error != "" {
			t.Errorf("%s: %s", n.Node, n.Error)
		}
	}
	return answer
}

// The replay spans three nodes, one of which has the topic in two journals. One node is killed right after the answer.
func TestReplayRewindsChannelOnAllNodes(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 1)
	for len(nodes) < 3 {
		nodes = append(nodes, startNode(t, t.TempDir(), slices.Concat(fixedPorts(t), []string{"--gossip-seed=" + nodes[0].addr.Gossip})...))
	}
	waitForNodes(t, 3, nodes...)
	setPolicy(t, nodes, "orders", `{"retain": "1h", "durability": "fsync"}`)
	old := postBodies(t, nodes[0], "orders", "old", 100)
	old = append(old, postBodies(t, nodes[1], "orders", "older", 50)...)
	billing := readChannel(t, "billing", nodes)
	billing.await(t, "the first messages", old)
	time.Sleep(1100 * time.Millisecond) // publishing at the same time may be stored in another order
	middle := time.Now().UTC().Format(time.RFC3339Nano)
	var later []string
	for i, n := range nodes {
		later = append(later, postBodies(t, n, "orders", fmt.Sprint("later", i), 100)...)
	}
	billing.await(t, "the later messages", later)

	replayAll(t, nodes[2], "billing", middle)
	billing.await(t, "the later messages again", later)
	answer := replayAll(t, nodes[2], "report", "start")
	if answer.Again != 450 || len(answer.Nodes) != 3 {
		t.Errorf("got %+v for a new channel, want 450 messages on 3 nodes", answer)
	}
	nodes[1].Kill()
	if status, text := request(http.MethodPost, nodes[0].lookupd("/channel/replay?topic=orders&channel=billing&from=end"), nil); status != 200 ||
		!strings.Contains(text, "replay again when it is back") {
		t.Errorf("with a dead node: %d %s", status, text)
	}
	nodes[1].start()
	waitForNodes(t, 3, nodes...)
	readChannel(t, "report", nodes).await(t, "all messages on a new channel", append(old, later...))

	status, out, errOut := runTool(t, nodes[0], "", "tail", "orders", "--from=start", "--until=0s")
	if lines := strings.Fields(out); status != 0 || len(lines) != 450 || !slices.Contains(lines, "later2-99") {
		t.Errorf("tail printed %d lines and ended with %d: %s", len(lines), status, errOut)
	}
	for path, want := range map[string]string{
		"/channel/replay?topic=orders&channel=billing":               "MISSING_ARG_FROM",
		"/channel/replay?topic=orders&channel=billing&from=yore":     "INVALID_FROM",
		"/channel/replay?topic=nope&channel=billing&from=1h":         "TOPIC_NOT_FOUND",
		"/channel/replay?topic=orders&channel=x%23ephemeral&from=1h": "INVALID_ARG_CHANNEL",
	} {
		if _, text := request(http.MethodPost, nodes[0].nsqd(path), nil); !strings.Contains(text, want) {
			t.Errorf("%s: got %s, want %s", path, text, want)
		}
	}
}

// TestReplaySurvivesTakeover kills the leader of a journal right after the answer: the next one goes on from there.
func TestReplaySurvivesTakeover(t *testing.T) {
	long(t)
	r := startReplicas(t)
	setPolicy(t, r.nodes, "orders", `{"retain": "1h", "replicas": "3"}`)
	var all []string
	for i, n := range r.nodes {
		all = append(all, postBodies(t, n, "orders", fmt.Sprint("node", i), 500)...)
	}
	billing := readChannel(t, "billing", r.nodes)
	billing.await(t, "all messages", all)
	replayAll(t, r.nodes[1], "report", "start")
	r.nodes[0].Kill()
	readChannel(t, "report", r.nodes[1:]).await(t, "all messages from two nodes", all)
}

// readHistory reads all pages of /messages, and returns the nodes that are missing in the last one.
func readHistory(t *testing.T, node *process, query url.Values) (all []api.KeptMessage, missing string) {
	t.Helper()
	for {
		resp, err := httpClient.Get(node.nsqd("/messages?" + query.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode != http.StatusOK {
			t.Fatalf("/messages?%s: %s", query.Encode(), resp.Status)
		}
		lines := json.NewDecoder(resp.Body)
		for lines.More() {
			var m api.KeptMessage
			if err := lines.Decode(&m); err != nil {
				t.Fatal(err)
			}
			all = append(all, m)
		}
		resp.Body.Close()
		next := resp.Header.Get(api.NextHeader)
		if next == "" {
			return all, resp.Header.Get(api.MissingHeader)
		}
		query.Set("next", next)
	}
}

func bodies(all []api.KeptMessage) (texts []string) {
	for _, m := range all {
		texts = append(texts, *m.Body)
	}
	return texts
}

func TestAnyNodeListsMessagesOfAllNodes(t *testing.T) {
	long(t)
	nodes := startMesh(t, 3)
	setPolicy(t, nodes, "orders", `{"retain": "1h"}`)
	var want []string // without a channel they wait in the topic
	for i := range 30 {
		want = append(want, postBodies(t, nodes[i%2], "orders", fmt.Sprint("message", i), 1)...)
		time.Sleep(time.Millisecond)
	}
	own := len(want) / 2
	testkit.Wait(t, "the third node to know who has the topic", func() bool {
		return len(nodes[2].producers("/lookup?topic=orders")) == 2
	})
	for _, waiting := range []bool{true, false} {
		for _, n := range nodes {
			for _, page := range []string{"1", "7", "1000"} {
				got, missing := readHistory(t, n, url.Values{"topic": {"orders"}, "until": {"0s"}, "max": {page}})
				if !slices.Equal(bodies(got), want) || missing != "" {
					t.Errorf("in pages of %s, waiting: %v: %q, missing %q", page, waiting, bodies(got), missing)
				}
			}
		}
		if got, _ := readHistory(t, nodes[0], url.Values{"topic": {"orders"}, "until": {"0s"}, "scope": {"local"}}); len(got) != own || got[0].Node != nodes[0].addr.TCP {
			t.Errorf("one node has %+v", got)
		}
		status, out, errOut := runTool(t, nodes[2], "", "tail", "orders", "--from=5m", "--until=0s")
		if status != 0 || !slices.Equal(strings.Fields(out), want) {
			t.Errorf("tail ended with %d and printed %q: %s", status, out, errOut)
		}
		if waiting {
			readChannel(t, "billing", nodes).await(t, "all messages on a channel", want)
		}
	}
	for query, says := range map[string]string{
		"topic=nope": "TOPIC_NOT_FOUND", "topic=orders&from=yore": "INVALID_FROM", "topic=orders&until=yore": "INVALID_UNTIL",
		"topic=orders&next=1": "INVALID_NEXT", "topic=orders&next=start,end,x": "INVALID_NEXT", "topic=orders&max=0": "INVALID_MAX", "": "MISSING_ARG_TOPIC",
	} {
		if _, text := request(http.MethodGet, nodes[2].nsqd("/messages?"+query), nil); !strings.Contains(text, says) {
			t.Errorf("/messages?%s: got %s, want %s", query, text, says)
		}
	}
	nodes[1].Kill()
	got, missing := readHistory(t, nodes[2], url.Values{"topic": {"orders"}, "until": {"0s"}})
	if len(got) != own || missing == "" {
		t.Errorf("with a dead node: %d messages, missing %q", len(got), missing)
	}
	if status, out, errOut := runTool(t, nodes[2], "", "tail", "orders", "--from=5m", "--until=0s"); status == 0 ||
		len(strings.Fields(out)) != own || !strings.Contains(errOut, "did not answer") {
		t.Errorf("tail ended with %d after %d messages: %s", status, len(strings.Fields(out)), errOut)
	}
}

// rewound records the messages that a channel gets after it was moved to a point in time.
type rewound struct {
	from   time.Time
	all    *tally
	tooOld atomic.Int64
}

// TestHistoryIsCompleteDuringTakeover moves a channel and reads messages while the leader of a journal dies or hangs, and publishers and
// consumers go on.
func TestHistoryIsCompleteDuringTakeover(t *testing.T) {
	long(t)
	r := startReplicated(t)
	setPolicy(t, r.nodes, "orders", `{"retain": "1h", "replicas": "3"}`)
	var now atomic.Pointer[rewound]
	now.Store(&rewound{all: newTally(len(r.load.acked))})
	billing := newConsumer(t, "orders", "billing", 500, func(m *nsq.Message) error {
		to := now.Load()
		// Publishing at the same time may be stored in another order, and a message that was in flight comes again with its attempts.
		if m.Attempts == 1 && time.Unix(0, m.Timestamp).Before(to.from.Add(-time.Second)) {
			to.tooOld.Add(1)
		}
		return to.all.handle(m)
	})
	var lookups []string
	for _, n := range r.nodes {
		lookups = append(lookups, n.addr.LookupHTTP)
	}
	if err := billing.ConnectToNSQLookupds(lookups); err != nil {
		t.Fatal(err)
	}
	// acked returns the numbers of acknowledged messages from one on.
	acked := func(first int64) (all []int) {
		for n := first; n < r.load.next.Load(); n++ {
			if r.load.acked[n].Load() {
				all = append(all, int(n))
			}
		}
		return all
	}
	replay := func(via *process, from time.Time) {
		t.Helper()
		replayAll(t, via, "billing", url.QueryEscape(from.UTC().Format(time.RFC3339Nano)))
	}
	since := int64(math.MaxInt64) // the first message that the channel must have had
	for i, fault := range []struct {
		name string
		do   func(victim, via *process, from time.Time)
	}{
		{"killed before", func(victim, via *process, from time.Time) {
			victim.Kill()
			replay(via, from)
		}},
		{"killed meanwhile", func(victim, via *process, from time.Time) {
			time.AfterFunc(2*time.Millisecond, func() { victim.Signal(syscall.SIGKILL) })
			replay(via, from)
			victim.Await()
		}},
		{"killed afterwards", func(victim, via *process, from time.Time) {
			replay(via, from)
			victim.Kill()
		}},
		{"hung", func(victim, via *process, from time.Time) {
			victim.hang()
			replay(via, from)
		}},
	} {
		victim, via := r.nodes[i%3], r.nodes[(i+1)%3]
		r.load.advance(300)
		from, first := time.Now(), r.load.next.Load()+int64(len(r.nodes)) // some are on their way
		r.load.advance(300)
		last := now.Load()
		testkit.Wait(t, "the channel to have all", func() bool {
			return !slices.ContainsFunc(acked(min(since, first)), func(n int) bool { return last.all.times[n].Load() == 0 })
		})
		since = first
		again := &rewound{from: from, all: newTally(len(r.load.acked))}
		now.Store(again)
		fault.do(victim, via, from)
		want := acked(first)
		history, missing := readHistory(t, via, url.Values{"topic": {"orders"}, "from": {from.UTC().Format(time.RFC3339Nano)}, "until": {"0s"}})
		found, ids := map[int]bool{}, map[string]bool{}
		for j, m := range history {
			n, _ := strconv.Atoi(*m.Body)
			found[n] = true
			if ids[m.ID] || m.Timestamp.Before(from) {
				t.Errorf("%s: message %s of %v is twice in the history, or too old", fault.name, m.ID, m.Timestamp)
			}
			if ids[m.ID] = true; j > 0 && m.Timestamp.Before(history[j-1].Timestamp.Add(-time.Second)) {
				t.Errorf("%s: %v comes after %v", fault.name, m.Timestamp, history[j-1].Timestamp)
			}
		}
		lacks := 0
		for _, n := range want {
			if !found[n] {
				lacks++
			}
		}
		if lacks > 0 || missing != "" {
			t.Errorf("%s: the history lacks %d of %d messages, and names %q", fault.name, lacks, len(want), missing)
		}
		testkit.Wait(t, "all messages again: "+fault.name, func() bool {
			return !slices.ContainsFunc(want, func(n int) bool { return again.all.times[n].Load() == 0 })
		})
		if n := again.tooOld.Load(); n > 0 {
			t.Errorf("%s: %d messages came that are too old", fault.name, n)
		}
		if victim.Running() {
			victim.Signal(syscall.SIGCONT)
		} else {
			victim.start()
		}
		r.awaitFullGroups()
	}
	r.end()
}
