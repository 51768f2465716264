package e2e

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// These tests check that a change on one node soon reaches all others.

func TestNewTopicReachesOtherNodesQuickly(t *testing.T) {
	long(t)
	nodes := startMesh(t, 3)
	producer := newProducer(t, nodes[0].addr.TCP)
	if err := producer.Ping(); err != nil { // connects
		t.Fatal(err)
	}
	var took []time.Duration
	for i := range 100 {
		topic := fmt.Sprintf("topic%d", i)
		begin := time.Now()
		if err := producer.Publish(topic, []byte("x")); err != nil {
			t.Fatal(err)
		}
		testkit.Wait(t, topic+" at node 3", func() bool { return nodes[2].listsProducers(topic, nodes[0]) })
		took = append(took, time.Since(begin))
	}
	slices.Sort(took)
	median := took[len(took)/2]
	t.Logf("from the first PUB to the other node's /lookup: median %v, worst %v", median, took[len(took)-1])
	if median > 5*time.Second {
		t.Errorf("got a median of %v, want at most 5s", median)
	}
}

// watchProducer polls a node's /lookup for a topic until end is called, and fails the test if the node always is ever missing.
func watchProducer(t testing.TB, via *process, topic string, always *process) (end func()) {
	stop := make(chan struct{})
	var done sync.WaitGroup
	done.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-stop:
				t.Logf("asked %d times", n)
				return
			case <-time.After(2 * time.Millisecond):
			}
			if got := via.producers(lookupPath(topic)); !slices.Contains(got, always.addr.TCP) {
				t.Errorf("%s is missing for a moment in %v", always.addr.TCP, got)
				<-stop
				return
			}
		}
	})
	return func() {
		close(stop)
		done.Wait()
	}
}

func TestLookupsFollowNodeRestarts(t *testing.T) {
	t.Parallel()
	const topic = "orders"
	nodes := startMesh(t, 2)
	nodes = append(nodes, startNode(t, t.TempDir(), append(fixedPorts(t), "--gossip-seed="+nodes[0].addr.Gossip)...))
	for _, n := range nodes {
		post(t, n.nsqd("/pub?topic="+topic), "x")
	}
	named := func(by *process, want ...*process) time.Duration {
		t.Helper()
		return testkit.Wait(t, "the right producers in /lookup", func() bool { return by.listsProducers(topic, want...) })
	}
	for _, n := range nodes {
		named(n, nodes...)
		testkit.Wait(t, "the topic's name on disk", func() bool { return n.hasPersisted(topic) })
	}
	one, three, two := nodes[0], nodes[1], nodes[2]
	endWatches := []func(){watchProducer(t, one, topic, three), watchProducer(t, three, topic, one), watchProducer(t, one, topic, one)}

	two.Kill()
	t.Logf("killed: node 1 drops it after %v", named(one, one, three))
	t.Logf("killed: then node 3 after %v more", named(three, one, three))
	two.start()
	t.Logf("back on its ports: node 3 names it after %v", named(three, nodes...))
	named(one, nodes...)

	begin := time.Now()
	two.stop()
	named(one, one, three)
	named(three, one, three)
	t.Logf("stopped: both have dropped it after %v", time.Since(begin))
	two.start(testkit.AnyPorts...)
	t.Logf("back on other ports: node 3 names it after %v", named(three, nodes...))
	named(one, nodes...)
	for _, end := range endWatches {
		end()
	}
	named(two, nodes...)
	for _, path := range []string{"/nodes", lookupPath(topic), "/topics", "/channels?topic=" + topic} {
		testkit.Wait(t, "the same answer of all to "+path, func() bool {
			want := sortedAnswer(t, get(t, one.lookupd(path)))
			return want == sortedAnswer(t, get(t, two.lookupd(path))) && want == sortedAnswer(t, get(t, three.lookupd(path)))
		})
	}
}

// The other nodes detect a hung process by its silence.
func TestHungNodeLeavesLookupsAndReturns(t *testing.T) {
	long(t)
	const topic = "orders"
	nodes := startMesh(t, 3)
	for _, n := range nodes {
		post(t, n.nsqd("/pub?topic="+topic), "x")
	}
	named := func(want ...*process) (took time.Duration) {
		t.Helper()
		for _, by := range nodes[:2] {
			took += testkit.Wait(t, "the right producers in /lookup", func() bool { return by.listsProducers(topic, want...) })
		}
		return took
	}
	named(nodes...)
	hung := nodes[2]
	hung.hang()
	t.Cleanup(func() { hung.Signal(syscall.SIGCONT) })
	t.Logf("hung: the others have dropped it after %v", named(nodes[:2]...))
	begin := time.Now()
	post(t, nodes[0].nsqd("/pub?topic=new"), "x")
	t.Logf("a new topic on another node waits %v for it", time.Since(begin))
	hung.Signal(syscall.SIGCONT)
	t.Logf("running again: the others name it after %v", named(nodes...))
	testkit.Wait(t, "the same on the node that hung", func() bool { return hung.listsProducers(topic, nodes...) && hung.listsProducers("new", nodes[0]) })
}

// hasPersisted reports whether a topic or channel is in the node's nsqd.dat, and so survives a kill.
func (p *process) hasPersisted(name string) bool {
	b, err := os.ReadFile(filepath.Join(p.dir, "nsqd.dat"))
	return err == nil && strings.Contains(string(b), strconv.Quote(name))
}

// sortedAnswer makes answers comparable whose arrays may come in any order.
func sortedAnswer(t testing.TB, answer string) string {
	t.Helper()
	var lists map[string][]any
	if err := json.Unmarshal([]byte(answer), &lists); err != nil {
		t.Fatalf("%v in %s", err, answer)
	}
	for _, list := range lists {
		slices.SortFunc(list, func(a, b any) int { return slices.Compare([]byte(fmt.Sprint(a)), []byte(fmt.Sprint(b))) })
	}
	return fmt.Sprint(lists)
}

func TestLateSeedIsFound(t *testing.T) {
	t.Parallel()
	port := freePort(t)
	seed := fmt.Sprintf("localhost:%d", port)
	early := startNode(t, t.TempDir(), "--gossip-seed="+seed)
	if got := early.producers("/nodes"); len(got) != 1 {
		t.Errorf("a node without its seed lists %v", got)
	}
	late := startNode(t, t.TempDir(), fmt.Sprintf("--gossip-address=127.0.0.1:%d", port))
	t.Logf("the seed is found after %v", waitForNodes(t, 2, early, late))

	late.Kill()
	waitForNodes(t, 1, early)
	late.start()
	t.Logf("the seed that was killed is found again after %v", waitForNodes(t, 2, early, late))
}

// The channels of a topic belong to the whole mesh: the first message of a node that never had the topic goes to the
// channels which consumers have just made on another one, however soon it comes. The node asks the others, who get 250 ms to answer: a
// publish that took longer on a busy machine proves nothing, and is made again with another topic.
func TestFirstMessageReachesChannelsCreatedElsewhere(t *testing.T) {
	long(t)
	nodes := startMesh(t, 3)
	producer := newProducer(t, nodes[1].addr.TCP)
	if err := producer.Ping(); err != nil { // connects
		t.Fatal(err)
	}
	answered := 0
	for i := 0; answered < 50 && i < 500; i++ {
		topic := fmt.Sprintf("first%d", i)
		for _, channel := range []string{"here", "there"} {
			subscribe(t, nodes[0], topic, channel)
		}
		begin := time.Now()
		if err := producer.Publish(topic, []byte("first")); err != nil {
			t.Fatal(err)
		}
		if time.Since(begin) > 200*time.Millisecond {
			continue
		}
		answered++
		for _, channel := range []string{"here", "there"} {
			conn := subscribe(t, nodes[1], topic, channel)
			conn.Send("RDY 1\n")
			if body := conn.Message().Body; body != "first" {
				t.Errorf("channel %s of %s got %q", channel, topic, body)
			}
		}
	}
	if answered == 0 {
		t.Error("other nodes never answered in time")
	}
}

// subscribe opens a connection and subscribes. The channel exists when it returns.
func subscribe(t testing.TB, node *process, topic, channel string) *testkit.Client {
	t.Helper()
	c := testkit.Dial(t, node.addr.TCP)
	c.Sendf("SUB %s %s\n", topic, channel)
	if answer := c.Answer(); answer != "OK" {
		t.Fatalf("SUB is answered by %q", answer)
	}
	return c
}

// A topic that is deleted through any node is gone on every node, and a node that was away does not bring it back.
func TestDeletedTopicStaysDeleted(t *testing.T) {
	t.Parallel()
	const topic = "orders"
	nodes := startMesh(t, 3)
	for _, n := range nodes {
		post(t, n.nsqd("/topic/create?topic="+topic), "")
		post(t, n.nsqd("/channel/create?topic="+topic+"&channel=billing"), "")
		post(t, n.nsqd("/pub?topic="+topic), "old")
	}
	for _, n := range nodes {
		testkit.Wait(t, "all producers", func() bool { return n.listsProducers(topic, nodes...) })
	}
	away := nodes[1]
	away.stop()
	post(t, nodes[2].lookupd("/topic/delete?topic="+topic), "")
	gone := func(nodes ...*process) {
		t.Helper()
		for _, n := range nodes {
			testkit.Wait(t, "the topic to be deleted", func() bool { return n.topic(topic).Name == "" && !n.knowsTopic(topic) })
		}
	}
	gone(nodes[0], nodes[2])

	away.start()
	waitForNodes(t, 3, nodes...)
	gone(nodes...)
	// This topic is gossiped after everything that the node sent when it came back.
	post(t, away.nsqd("/pub?topic=later"), "x")
	for _, n := range nodes {
		testkit.Wait(t, "the later topic", func() bool { return n.listsProducers("later", away) })
		if n.knowsTopic(topic) || n.topic(topic).Name != "" {
			t.Error("the node that was away brings the topic back")
		}
	}

	post(t, away.nsqd("/pub?topic="+topic), "new")
	for _, n := range nodes {
		testkit.Wait(t, "the new topic", func() bool { return n.listsProducers(topic, away) })
	}
	got := make(chan string, 10)
	c := newConsumer(t, topic, "billing", 10, func(m *nsq.Message) error {
		got <- string(m.Body)
		return nil
	})
	if err := c.ConnectToNSQLookupd(nodes[0].lookupd("")); err != nil {
		t.Fatal(err)
	}
	if body := receive(t, got); body != "new" {
		t.Errorf("a consumer of the new topic got %q, want new", body)
	}
}

// knowsTopic reports whether the node's lookup API lists a topic.
func (p *process) knowsTopic(topic string) bool {
	return slices.Contains(p.topics(), topic)
}

// registeredNsqd registers over protocol V1 as a stock nsqd does with a lookupd.
type registeredNsqd struct {
	t    *testing.T
	port int // by which lookups tell it from others
	net.Conn
}

// register connects to a node, identifies itself, and registers a topic and a channel.
func (g *registeredNsqd) register(at *process, topic, channel string) {
	g.t.Helper()
	conn, err := net.Dial("tcp", at.addr.LookupTCP)
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(patience))
	g.Conn = conn
	who := fmt.Sprintf(`{"broadcast_address":"guest.example","tcp_port":%d,"http_port":%d,"version":"1.3.0"}`, g.port, g.port+1)
	g.send("  V1IDENTIFY\n" + string(binary.BigEndian.AppendUint32(nil, uint32(len(who)))) + who)
	g.send("REGISTER " + topic + " " + channel + "\n")
	g.send("PING\n")
}

func (g *registeredNsqd) send(command string) {
	g.t.Helper()
	if _, err := io.WriteString(g, command); err != nil {
		g.t.Fatal(err)
	}
	var size uint32
	if err := binary.Read(g, binary.BigEndian, &size); err != nil {
		g.t.Fatal(err)
	}
	answer := make([]byte, size)
	if _, err := io.ReadFull(g, answer); err != nil || answer[0] == 'E' {
		g.t.Fatalf("%q: %s, %v", command, answer, err)
	}
}

func (g *registeredNsqd) address() string { return fmt.Sprintf("guest.example:%d", g.port) }

func TestRegisteredNsqdsAreListedByAllNodes(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 3)
	var nsqds []*registeredNsqd
	for i, n := range nodes {
		g := &registeredNsqd{t: t, port: 7000 + 10*i}
		g.register(n, "shared", fmt.Sprint("channel", i))
		nsqds = append(nsqds, g)
	}
	shown := func(by []*process, nsqds ...*registeredNsqd) func() bool {
		var want []string
		for _, g := range nsqds {
			want = append(want, g.address())
		}
		return func() bool {
			return !slices.ContainsFunc(by, func(n *process) bool {
				inNodes := slices.DeleteFunc(n.producers("/nodes"), func(a string) bool { return !slices.Contains(want, a) })
				return !slices.Equal(n.producers(lookupPath("shared")), want) || !slices.Equal(inNodes, want)
			})
		}
	}
	testkit.Wait(t, "all registered nsqds at all nodes", shown(nodes, nsqds...))
	testkit.Wait(t, "the channels of all three", func() bool {
		return slices.Equal(nodes[0].queryLookup(lookupPath("shared")).Channels, []string{"channel0", "channel1", "channel2"})
	})

	lost, rest := nsqds[2], nodes[:2]
	nodes[2].Kill()
	testkit.Wait(t, "the nsqd of the dead node to be gone", shown(rest, nsqds[:2]...))
	if _, err := lost.Read(make([]byte, 1)); err == nil {
		t.Error("the connection to the killed node is still open")
	}
	lost.register(nodes[0], "shared", "channel2")
	testkit.Wait(t, "the nsqd to be back by way of another node", shown(rest, nsqds...))

	lost.Close()
	testkit.Wait(t, "an nsqd that has left to be gone", shown(rest, nsqds[:2]...))
}

// A node that begins with an empty folder must not make a topic before it has heard which channels there are.
func TestFirstMessageOnWipedNodeReachesAllChannels(t *testing.T) {
	t.Parallel()
	first := startNode(t, t.TempDir(), fixedPorts(t)...)
	seed := "--gossip-seed=" + first.addr.Gossip
	second := startNode(t, t.TempDir(), append(fixedPorts(t), seed)...)
	waitForNodes(t, 2, first, second)
	for _, n := range []*process{first, second} {
		post(t, n.nsqd("/topic/create?topic=orders"), "")
		post(t, n.nsqd("/channel/create?topic=orders&channel=billing"), "")
	}
	for range 5 {
		second.Kill()
		if err := os.RemoveAll(second.dir); err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir(second.dir, 0o700); err != nil {
			t.Fatal(err)
		}
		second.launch(nil)
		testkit.Wait(t, "the node to take a message", func() bool {
			status, _ := request("POST", second.nsqd("/pub?topic=orders"), nil)
			if status == 400 { // it serves; an empty message is none
				post(t, second.nsqd("/pub?topic=orders"), "x")
			}
			return status == 400
		})
		c := second.topic("orders").channel("billing")
		if c.Depth != 1 {
			t.Errorf("the channel has %d messages, want 1", c.Depth)
		}
	}
}

// nodeIDs returns the node id of every member that p knows, by TCP address.
func (p *process) nodeIDs() map[string]int {
	p.t.Helper()
	var answer struct {
		Members []struct {
			TCPPort int  `json:"tcp_port"`
			NodeID  *int `json:"node_id"`
		}
	}
	if err := json.Unmarshal([]byte(get(p.t, p.lookupd("/mesh"))), &answer); err != nil {
		p.t.Fatal(err)
	}
	ids := map[string]int{}
	for _, m := range answer.Members {
		if m.NodeID != nil {
			ids[fmt.Sprintf("127.0.0.1:%d", m.TCPPort)] = *m.NodeID
		}
	}
	return ids
}

func TestMessageIDsAreUniqueInAMeshOfOneHost(t *testing.T) {
	t.Parallel()
	first := startNode(t, t.TempDir(), fixedPorts(t)...)
	seed := "--gossip-seed=" + first.addr.Gossip
	had := first.nodeIDs()[first.addr.TCP]
	given := startNode(t, t.TempDir(), append(fixedPorts(t), seed, fmt.Sprint("--node-id=", had))...)
	third := startNode(t, t.TempDir(), append(fixedPorts(t), seed)...)
	nodes := []*process{first, given, third}
	idsUnique := func() bool {
		ids := third.nodeIDs()
		different := map[int]bool{}
		for _, n := range ids {
			different[n] = true
		}
		return len(ids) == len(nodes) && len(different) == len(nodes) && ids[given.addr.TCP] == had
	}
	testkit.Wait(t, "a node id for each", idsUnique)

	const messages = 50
	seen := map[string]string{}
	for _, n := range nodes {
		for i := range messages {
			post(t, n.nsqd("/pub?topic=ids"), fmt.Sprint(i))
		}
		c := testkit.Dial(t, n.addr.TCP)
		c.Sendf("SUB ids c\nRDY %d\n", messages)
		for _, m := range c.Messages(messages) {
			if other := seen[m.ID]; other != "" {
				t.Errorf("id %s on %s and %s", m.ID, other, n.addr.TCP)
			}
			seen[m.ID] = n.addr.TCP
		}
	}

	taken := third.nodeIDs()[first.addr.TCP]
	first.Kill()
	first.start()
	testkit.Wait(t, "a node id for each", idsUnique)
	if now := third.nodeIDs()[first.addr.TCP]; now != taken {
		t.Errorf("the node id that was taken, %d, became %d with a restart", taken, now)
	}
}
