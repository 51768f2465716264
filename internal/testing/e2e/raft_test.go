package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// raft returns the node's response to /raft.
func (p *process) raft() (st api.Raft) {
	_, answer := request(http.MethodGet, p.lookupd("/raft"), nil)
	_ = json.Unmarshal([]byte(answer), &st)
	return st
}

// startCandidates starts n candidates for a catalog group of three, and other nodes that are not candidates.
func startCandidates(t *testing.T, n, others int, flags ...string) []*process {
	t.Helper()
	flags = append([]string{"--gossip-profile=local", "--raft-timeout=500ms"}, flags...)
	nodes := []*process{startNode(t, t.TempDir(), append(flags, "--raft-bootstrap-expect=3", "--node-name=n0")...)}
	for i := 1; i < n+others; i++ {
		own := append(slices.Clone(flags), "--gossip-seed="+nodes[0].addr.Gossip, fmt.Sprintf("--node-name=n%d", i))
		if i < n {
			own = append(own, "--raft-bootstrap-expect=3")
		}
		nodes = append(nodes, startNode(t, t.TempDir(), own...))
	}
	waitForNodes(t, n+others, nodes...)
	waitForGroup(t, 3, n-3, nodes...)
	return nodes
}

// waitForGroup waits until all nodes know a leader and see the given numbers of live voters and spares.
func waitForGroup(t *testing.T, voters, spares int, nodes ...*process) {
	t.Helper()
	testkit.Wait(t, fmt.Sprintf("%d voters and %d spares", voters, spares), func() bool {
		for _, p := range nodes {
			st := p.raft()
			v, s := 0, 0
			for _, one := range st.Servers {
				switch {
				case !one.Alive:
				case one.Voter:
					v++
				default:
					s++
				}
			}
			if !st.Authority || st.Leader == "" || st.LeaderlessMs > 0 || v != voters || s != spares {
				return false
			}
		}
		return true
	})
}

func leaderOf(t *testing.T, nodes []*process) int {
	t.Helper()
	i := -1
	testkit.Wait(t, "a leader", func() bool {
		i = slices.IndexFunc(nodes, func(p *process) bool { return p.Running() && p.raft().Role == "leader" })
		return i >= 0
	})
	return i
}

func TestDeletesAndPausesGoThroughRaft(t *testing.T) {
	t.Parallel()
	nodes := startCandidates(t, 3, 1)
	for i, p := range nodes {
		topic := fmt.Sprintf("t%d", i)
		post(t, p.lookupd("/topic/create?topic="+topic), "")
		if !strings.Contains(get(t, p.lookupd("/topics")), topic) {
			t.Errorf("node %d does not know the topic that it was asked to create", i)
		}
		for _, other := range nodes {
			post(t, other.nsqd("/pub?topic="+topic), "x")
			post(t, other.nsqd("/channel/create?topic="+topic+"&channel=c"), "")
		}
		post(t, p.nsqd("/channel/pause?topic="+topic+"&channel=c"), "")
		for _, other := range nodes {
			testkit.Wait(t, "the channel is paused everywhere", func() bool { return other.topic(topic).channel("c").Paused })
		}
		post(t, p.nsqd("/topic/delete?scope=mesh&topic="+topic), "")
		if p.topic(topic).Name != "" {
			t.Errorf("node %d has the topic that it was asked to delete", i)
		}
		for _, other := range nodes {
			testkit.Wait(t, "the topic is gone everywhere", func() bool { return other.topic(topic).Name == "" })
		}
	}
	post(t, nodes[0].lookupd("/topic/create?topic=last"), "") // reads follow a delete in the log, and those are not applied
	want := nodes[0].raft().CommitIndex
	testkit.Wait(t, "all have applied the same", func() bool {
		return !slices.ContainsFunc(nodes, func(p *process) bool { return p.raft().AppliedIndex < want })
	})
	testkit.Retry(t, func() error { // a leader that gets no CPU for a moment steps down
		var mesh struct{ Raft *api.Raft }
		if err := json.Unmarshal([]byte(get(t, nodes[3].lookupd("/mesh"))), &mesh); err != nil || mesh.Raft == nil || mesh.Raft.Role != "follower" ||
			mesh.Raft.Voters != 3 || !mesh.Raft.Quorum {
			return fmt.Errorf("/mesh of a node that is no candidate: %+v, %w", mesh.Raft, err)
		}
		for _, p := range nodes {
			if got := get(t, p.nsqd("/metrics")); !strings.Contains(got, "\nnsqmesh_raft_has_leader 1\n") ||
				!strings.Contains(got, `nsqmesh_raft_voters{alive="yes"} 3`) {
				return fmt.Errorf("/metrics of %s does not show a leader and 3 live voters", p.addr.HTTP)
			}
		}
		return nil
	})
	testkit.Wait(t, "the admin API to show each node's role", func() bool {
		var view admin.MeshView
		err := json.Unmarshal([]byte(get(t, "http://"+nodes[3].addr.AdminHTTP+"/api/v1/mesh")), &view)
		roles := map[string]int{}
		for _, n := range view.RaftNodes {
			roles[n.Role+n.Error]++
		}
		return err == nil && maps.Equal(roles, map[string]int{"leader": 1, "voter": 2, "follower": 1})
	})
}

func TestRestartedNodeAppliesMissedDelete(t *testing.T) {
	long(t)
	nodes := startCandidates(t, 3, 1)
	offline := nodes[3]
	post(t, offline.nsqd("/pub?topic=t"), "old")
	testkit.Wait(t, "others know the topic", func() bool { return nodes[0].listsProducers("t", offline) })
	offline.stop()
	testkit.Wait(t, "the topic is known without its producer", func() bool { return strings.Contains(get(t, nodes[0].lookupd("/topics")), `"t"`) })
	post(t, nodes[0].lookupd("/topic/delete?topic=t"), "")
	// A publish where the delete is not known yet would be covered by it.
	testkit.Wait(t, "the delete is known", func() bool { return !strings.Contains(get(t, nodes[1].lookupd("/topics")), `"t"`) })
	post(t, nodes[1].nsqd("/pub?topic=t"), "new")
	offline.start("--gossip-seed=" + nodes[1].addr.Gossip)
	testkit.Wait(t, "the old topic is dropped", func() bool { return offline.topic("t").Name == "" })
	testkit.Wait(t, "the log line for the delete", func() bool { return strings.Contains(offline.Log.String(), "applied intent of another node") })
	if got := nodes[1].topic("t"); got.Depth != 1 {
		t.Errorf("got new topic %+v, want depth 1", got)
	}
}

func TestNoQuorumRejectsOnlyCatalogRequests(t *testing.T) {
	long(t)
	nodes := startCandidates(t, 3, 1)
	post(t, nodes[3].nsqd("/pub?topic=t"), "x")
	post(t, nodes[3].nsqd("/channel/create?topic=t&channel=c"), "")
	testkit.Wait(t, "the topic is known", func() bool { return nodes[0].listsProducers("t", nodes[3]) })
	traffic := startTraffic(t, nodes[0], nodes[3])
	if list := get(t, nodes[3].lookupd("/topics?consistent=1")); !strings.Contains(list, `"t"`) {
		t.Errorf("a consistent read: %s", list)
	}
	before := traffic.advance("with a quorum")
	nodes[1].Kill()
	nodes[2].Kill()
	for _, p := range []*process{nodes[0], nodes[3]} {
		status, answer := request(http.MethodPost, p.lookupd("/topic/delete?topic=t"), nil)
		if status != http.StatusServiceUnavailable || !strings.Contains(answer, "NO_QUORUM") || (!strings.Contains(answer, "not seen: n1 n2") && !strings.Contains(answer, "not seen: n2 n1")) {
			t.Errorf("delete without a quorum: %d %s", status, answer)
		}
		if status, answer := request(http.MethodGet, p.lookupd("/topics?consistent=1"), nil); status != http.StatusServiceUnavailable ||
			!strings.Contains(answer, "NO_QUORUM") {
			t.Errorf("a consistent read without a quorum: %d %s", status, answer)
		}
		post(t, p.nsqd("/pub?topic=t"), "y")
		post(t, p.nsqd("/pub?topic=fresh"), "y")
		p.awaitProducers("t", nodes[0], nodes[3])
		get(t, p.lookupd("/mesh"))
	}
	if without := traffic.advance("without a quorum"); without < before/2 {
		t.Errorf("%.0f messages/s without a quorum, %.0f before", without, before)
	}
	if got := takeAll(t, nodes[3], "fresh", 1); got[0] != "y" {
		t.Errorf("a topic and a channel created without a quorum: got %q, want y", got)
	}
	post(t, nodes[3].nsqd("/channel/pause?topic=t&channel=c&scope=local"), "")
	if !nodes[3].topic("t").channel("c").Paused {
		t.Error("scope=local does not pause on this node")
	}
	nodes[1].start("--gossip-seed=" + nodes[0].addr.Gossip)
	traffic.advance("with a quorum again")
	testkit.Wait(t, "deletes go on with a quorum", func() bool {
		status, _ := request(http.MethodPost, nodes[3].lookupd("/topic/delete?topic=t"), nil)
		return status == http.StatusOK
	})
}

func TestLostQuorumIsRecovered(t *testing.T) {
	long(t)
	nodes := startCandidates(t, 3, 1)
	post(t, nodes[3].lookupd("/topic/create?topic=kept"), "")
	testkit.Wait(t, "all voters have it", func() bool { return strings.Contains(get(t, nodes[0].lookupd("/topics")), "kept") })
	for _, p := range nodes[:3] {
		p.Kill()
	}
	for _, p := range nodes[1:3] {
		if err := os.RemoveAll(filepath.Join(p.dir, "raft")); err != nil {
			t.Fatal(err)
		}
	}
	status, out, errOut := runTool(t, nodes[3], "", "raft", "recover", "-o", "json", "--data-path="+nodes[0].dir)
	if status != 0 || !json.Valid([]byte(out)) || !strings.Contains(out, "only voter") {
		t.Fatalf("recover: %d\n%s%s", status, out, errOut)
	}
	nodes[0].start("--gossip-seed=" + nodes[3].addr.Gossip)
	testkit.Wait(t, "one voter decides", func() bool {
		status, _ := request(http.MethodPost, nodes[3].lookupd("/topic/create?topic=new"), nil)
		return status == http.StatusOK
	})
	for _, p := range nodes[1:3] {
		p.start("--gossip-seed=" + nodes[0].addr.Gossip)
	}
	waitForGroup(t, 3, 0, nodes...)
	for i, p := range nodes {
		testkit.Wait(t, fmt.Sprintf("node %d has all", i), func() bool {
			topics := get(t, p.lookupd("/topics"))
			return strings.Contains(topics, "kept") && strings.Contains(topics, "new")
		})
	}
}

// server returns this node's view of the raft server on the named node.
func (p *process) server(of string) api.RaftServer {
	for _, one := range p.raft().Servers {
		if one.Name == of {
			return one
		}
	}
	return api.RaftServer{}
}

// A voter is lost and its spare takes over, a disk is replaced, and all nodes get new addresses at once. The catalog survives all of it, and
// a node outside the group can change and read it throughout.
func TestCatalogSurvivesMachineReplacement(t *testing.T) {
	long(t)
	// A leader steps down after half the timeout, and each election restarts the wait for a promotion.
	nodes := startCandidates(t, 4, 1, "--raft-dead-voter-grace=1s", "--raft-timeout=3s")
	outside := nodes[4]
	agree := func(topic string) {
		t.Helper()
		testkit.Wait(t, "a change is agreed on", func() bool {
			status, _ := request(http.MethodPost, outside.lookupd("/topic/create?topic="+topic), nil)
			return status == http.StatusOK
		})
	}
	agree("first")
	post(t, outside.lookupd("/topic/create?topic=doomed"), "")
	post(t, outside.lookupd("/topic/delete?topic=doomed"), "")

	spare := slices.IndexFunc(nodes, func(p *process) bool { return p.raft().Role == "spare" })
	voter := (leaderOf(t, nodes) + 1) % 4
	if voter == spare {
		voter = (voter + 1) % 4
	}
	nodes[voter].Kill()
	rest := slices.Delete(slices.Clone(nodes), voter, voter+1)
	waitForGroup(t, 3, 0, rest...)
	if s := outside.server(fmt.Sprint("n", spare)); !s.Voter {
		t.Errorf("the spare n%d after n%d was killed: %+v", spare, voter, s)
	}
	agree("second")
	nodes[voter].start("--gossip-seed=" + outside.addr.Gossip)
	waitForGroup(t, 3, 1, nodes...)
	if s := outside.server(fmt.Sprint("n", voter)); s.Voter {
		t.Errorf("the killed voter is back and has a vote that was given away: %+v", s)
	}

	wiped := nodes[spare]
	old := outside.server(fmt.Sprint("n", spare)).ID
	wiped.Kill()
	if err := os.RemoveAll(filepath.Join(wiped.dir, "raft")); err != nil {
		t.Fatal(err)
	}
	wiped.start("--gossip-seed=" + outside.addr.Gossip)
	waitForGroup(t, 3, 1, nodes...)
	if s := outside.server(fmt.Sprint("n", spare)); s.ID == old || s.ID == "" {
		t.Errorf("the node of the wiped disk goes on as server %s", s.ID)
	}
	agree("third")

	restartAll(t, nodes)
	waitForGroup(t, 3, 1, nodes...)
	agree("fourth")
	for i, p := range nodes {
		testkit.Wait(t, fmt.Sprintf("n%d knows what was agreed", i), func() bool {
			topics := get(t, p.lookupd("/topics"))
			return strings.Contains(topics, "first") && strings.Contains(topics, "second") && strings.Contains(topics, "third") &&
				strings.Contains(topics, "fourth") && !strings.Contains(topics, "doomed")
		})
	}
}

// restartAll kills all nodes and starts them on new addresses.
func restartAll(t *testing.T, nodes []*process) {
	t.Helper()
	was := map[string]bool{}
	for _, p := range nodes {
		was[p.addr.Gossip], was[p.addr.Cluster] = true, true
		p.Kill()
	}
	nodes[0].start()
	for _, p := range nodes[1:] {
		p.start("--gossip-seed=" + nodes[0].addr.Gossip)
	}
	for _, p := range nodes {
		if was[p.addr.Gossip] || was[p.addr.Cluster] {
			t.Logf("%s has an address that was in use before", p.dir)
		}
	}
}

// This follows "Turning it on" and "Turning it off" in docs/appendix/raft.md.
// No client restarts, and none reconnects unless its node restarts.
func TestRaftIsTurnedOnAndOffUnderClients(t *testing.T) {
	long(t)
	flags := []string{"--gossip-profile=local", "--raft-timeout=500ms"}
	stays := startNode(t, t.TempDir(), append(flags, "--node-name=stays")...)
	nodes := []*process{stays}
	for i := range 3 {
		nodes = append(nodes, startNode(t, t.TempDir(), slices.Concat(flags, fixedPorts(t),
			[]string{fmt.Sprint("--node-name=n", i), "--gossip-seed=" + stays.addr.Gossip})...))
	}
	waitForNodes(t, 4, nodes...)
	candidates := nodes[1:]
	clients := startClients(t, stays, candidates)
	post(t, stays.lookupd("/topic/create?topic=by-gossip"), "")
	for _, p := range nodes {
		post(t, p.nsqd("/channel/create?topic=orders&channel=idle"), "")
	}
	post(t, stays.nsqd("/channel/pause?topic=orders&channel=idle"), "")
	asBefore := func(when string) {
		t.Helper()
		clients.exchangeMessages()
		for _, p := range nodes {
			testkit.Wait(t, when+" what was decided before is in force", func() bool {
				return strings.Contains(get(t, p.lookupd("/topics")), "by-gossip") && p.topic("orders").channel("idle").Paused
			})
		}
	}
	restart := func(more ...string) {
		for _, p := range candidates {
			p.stop()
			p.start(more...)
			waitForNodes(t, 4, nodes...)
			clients.exchangeMessages()
		}
	}

	restart("--raft-bootstrap-expect=3") // "the same option, one after another"
	waitForGroup(t, 3, 0, nodes...)
	testkit.Retry(t, func() error {
		if status, out, errOut := runTool(t, stays, "", "raft", "status"); status != 0 || !strings.Contains(out, "led by n") {
			return fmt.Errorf("raft status: %d %s%s", status, out, errOut)
		}
		return nil
	})
	asBefore("with raft on,")
	post(t, stays.lookupd("/topic/create?topic=by-raft"), "")
	post(t, stays.lookupd("/topic/create?topic=deleted-by-raft"), "")
	post(t, stays.lookupd("/topic/delete?topic=deleted-by-raft"), "")

	if status, out, errOut := runTool(t, stays, "", "raft", "off"); status != 0 {
		t.Errorf("raft off: %d %s%s", status, out, errOut)
	}
	testkit.Wait(t, "all know that gossip decides", func() bool {
		return !slices.ContainsFunc(nodes, func(p *process) bool { return p.raft().Authority })
	})
	restart() // "without the option, one after another"
	asBefore("with raft off,")
	post(t, stays.lookupd("/topic/delete?topic=by-raft"), "")
	post(t, stays.nsqd("/channel/unpause?topic=orders&channel=idle"), "")
	for _, p := range nodes {
		testkit.Wait(t, "gossip decides", func() bool {
			topics := get(t, p.lookupd("/topics"))
			return !strings.Contains(topics, "by-raft") && !p.topic("orders").channel("idle").Paused && p.raft().Role == "follower"
		})
	}
	clients.end()
}

// steadyClients are a producer and a consumer on connections that must never break, and a consumer that goes by lookups.
type steadyClients struct {
	t      *testing.T
	out    *testkit.Client
	in     *testkit.Client
	tally  *tally
	number int
}

const steadyMessages = 10_000

func startClients(t *testing.T, stays *process, others []*process) *steadyClients {
	c := &steadyClients{t: t, out: testkit.Dial(t, stays.addr.TCP), in: testkit.Dial(t, stays.addr.TCP), tally: newTally(steadyMessages)}
	for _, p := range others {
		post(t, p.nsqd("/topic/create?topic=orders"), "")
	}
	c.in.Send("SUB orders steady\nRDY 10\n")
	if got := c.in.Answer(); got != "OK" {
		t.Fatal(got)
	}
	lookups := newConsumer(t, "orders", "lookups", 10, c.tally.handle)
	if err := lookups.ConnectToNSQLookupds([]string{stays.addr.LookupHTTP, others[0].addr.LookupHTTP}); err != nil {
		t.Fatal(err)
	}
	stays.awaitConsumers("orders", "lookups", 1)
	return c
}

// exchangeMessages publishes and consumes a few messages over the existing connections.
func (c *steadyClients) exchangeMessages() {
	c.t.Helper()
	_ = c.out.Conn.SetDeadline(time.Now().Add(patience))
	_ = c.in.Conn.SetDeadline(time.Now().Add(patience))
	for range 10 {
		body := fmt.Sprint(c.number)
		c.number++
		c.out.Sendf("PUB orders\n\x00\x00\x00%c%s", len(body), body)
		if got := c.out.Answer(); got != "OK" {
			c.t.Fatalf("publish: %s", got)
		}
		m := c.in.Message()
		if m.Body != body || m.Attempts != 1 {
			c.t.Errorf("got %q on attempt %d, published %s", m.Body, m.Attempts, body)
		}
		c.in.Sendf("FIN %s\n", m.ID)
	}
}

func (c *steadyClients) end() {
	c.t.Helper()
	testkit.Wait(c.t, "the consumer that goes by lookups has all", func() bool { return c.tally.distinct.Load() == int64(c.number) })
}

var withoutQuorum = flag.Duration("raft-without-quorum", 0, "how long publishing is measured with a quorum, and then without one (0: it is not measured)")

// traffic publishes to one topic on some nodes and consumes from all. With -raft-without-quorum it runs at full speed.
type traffic struct {
	t        *testing.T
	consumed atomic.Int64
	over     atomic.Bool
	all      sync.WaitGroup
}

func startTraffic(t *testing.T, nodes ...*process) *traffic {
	f := &traffic{t: t}
	consumer := newConsumer(t, "traffic", "c", 100, func(*nsq.Message) error {
		f.consumed.Add(1)
		return nil
	})
	for _, p := range nodes {
		f.all.Go(func() { f.publish(p.nsqd("/pub?topic=traffic")) })
		if err := consumer.ConnectToNSQLookupd(p.addr.LookupHTTP); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(f.end)
	return f
}

// publish must never be refused, not even once.
func (f *traffic) publish(url string) {
	client := &http.Client{Timeout: patience}
	defer client.CloseIdleConnections()
	for ; !f.over.Load(); f.pause() {
		resp, err := client.Post(url, "", strings.NewReader("x"))
		if err != nil {
			f.t.Errorf("publish: %v", err)
			return
		}
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			f.t.Errorf("publish: %s", resp.Status)
			return
		}
	}
}

func (f *traffic) pause() {
	if *withoutQuorum == 0 {
		time.Sleep(5 * time.Millisecond)
	}
}

// advance waits for more messages and, if that is asked for, measures how many come in a second.
func (f *traffic) advance(when string) (rate float64) {
	f.t.Helper()
	from := f.consumed.Load()
	testkit.Wait(f.t, when+", more messages", func() bool { return f.consumed.Load() >= from+200 })
	if *withoutQuorum == 0 {
		return 0
	}
	begin, from := time.Now(), f.consumed.Load()
	time.Sleep(*withoutQuorum)
	rate = float64(f.consumed.Load()-from) / time.Since(begin).Seconds()
	f.t.Logf("%s: %.0f messages/s published and consumed, for %v", when, rate, *withoutQuorum)
	return rate
}

func (f *traffic) end() {
	f.over.Store(true)
	f.all.Wait()
}
