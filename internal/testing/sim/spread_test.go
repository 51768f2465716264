package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/node/backup"
)

// publishToEach publishes one message to each of the topics t0, t1 and so on.
func (w *world) publishToEach(t *testing.T, node, topics int) {
	t.Helper()
	for i := range topics {
		if got := w.call(node, nsqdPort, "POST /pub", "x", "topic", fmt.Sprint("t", i)).text; got != "OK" {
			t.Errorf("a publish to t%d got %s", i, got)
		}
	}
}

// watchHomes counts how often each home moves within some time.
func (w *world) watchHomes(node int, d time.Duration) map[string]int {
	moves, last := map[string]int{}, w.homesOn(node)
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		for topic, home := range w.homesOn(node) {
			if home.At != last[topic].At {
				moves[topic]++
				last[topic] = home
			}
		}
	}
	return moves
}

// loads returns the number of homes in each place that has some, sorted.
func (w *world) loads(node int) []int {
	byPlace := map[string]int{}
	for _, home := range w.homesOn(node) {
		byPlace[home.At]++
	}
	return slices.Sorted(maps.Values(byPlace))
}

func (w *world) depthOfAllTopics() (sum int64) {
	for _, n := range w.running() {
		stats, _ := w.stats(n.number)
		for _, topic := range stats.Topics {
			sum += topic.Depth
		}
	}
	return sum
}

// checkBackup takes a backup through the first node.
func (w *world) checkBackup(t *testing.T) {
	if _, err := take(backup.Mesh{Client: backupClient{w: w}, Addresses: []string{ip(1) + nsqdPort}, Wait: patience}); err != nil {
		t.Errorf("the backup has failed: %v", err)
	}
}

func TestReplicatedTopicsGetTheirFirstHomesEvenly(t *testing.T) {
	byHand(t, "mesh nodes=3\npolicy topic=t* dedupe=body replicas=3\nwait", func(w *world, take func(string)) {
		for i := range 12 {
			w.call(1, nsqdPort, "POST /pub", "x", "topic", fmt.Sprint("t", i))
			take("wait for=1s") // any node may hold the next election, so all must know of this one
		}
		if got := w.loads(1); !slices.Equal(got, []int{4, 4, 4}) || w.depthOfAllTopics() != 12 {
			t.Errorf("the nodes have %v homes with %d messages", got, w.depthOfAllTopics())
		}
	})
}

func TestHomesSpreadToNewNodesAndStayThere(t *testing.T) {
	long(t)
	byHand(t, "mesh nodes=3\npolicy topic=t* key=topic replicas=3\nwait", func(w *world, take func(string)) {
		w.publishToEach(t, 1, 12)
		take("join\njoin\njoin")
		for topic, moves := range w.watchHomes(1, 80*time.Second) {
			if moves > 1 {
				t.Errorf("%s has moved %d times", topic, moves)
			}
		}
		if got := w.loads(1); !slices.Equal(got, []int{2, 2, 2, 2, 2, 2}) || w.depthOfAllTopics() != 12 {
			t.Errorf("the nodes have %v homes with %d messages", got, w.depthOfAllTopics())
		}
		for _, steps := range []string{"stop node=4 how=kill", "start node=4\nwait\nstop node=2\nstart node=2"} {
			take(steps)
			if moves := w.watchHomes(1, 45*time.Second); len(moves) > 0 {
				t.Errorf("after %q homes have moved: %v", steps, moves)
			}
		}
	})
}

func TestIdleHomesSpreadTogetherAndBusyOnesSingly(t *testing.T) {
	long(t)
	const topics, keyed = 30, "policy topic=t* key=topic replicas=3"
	for _, busy := range []bool{false, true} {
		byHand(t, "mesh nodes=3\n"+keyed+" home=node1\nwait", func(w *world, take func(string)) {
			w.publishToEach(t, 1, topics)
			take(keyed)
			left, most := topics, 0
			for end := time.Now().Add(time.Minute); left > topics/2 && time.Now().Before(end); {
				if busy && time.Now().Unix()%5 == 0 {
					w.publishToEach(t, 2, topics)
				}
				take("wait for=900ms")
				now := slices.Max(w.loads(1))
				if left == topics && now < left {
					w.traffic.Go(func() { w.checkBackup(t) })
				}
				left, most = now, max(most, left-now)
			}
			if singly := most <= 2; left > topics/2 || singly != busy { // a publish may last into the next move
				t.Errorf("busy=%v: %d homes are left, and up to %d have moved at once", busy, left, most)
			}
		})
	}
}

func TestRefusalOfADeadHomeNamesTheWayOut(t *testing.T) {
	byHand(t, "mesh nodes=3\npolicy topic=t* key=topic home=node3\nwait", func(w *world, take func(string)) {
		w.publishToEach(t, 1, 1)
		take("policy topic=t* key=topic\ndelete topic=t0\nwait\nstop node=3 how=kill\nwait")
		if got := w.call(1, nsqdPort, "POST /pub", "x", "topic", "t0").text; !strings.Contains(got, "nsqmesh mesh forget node3") {
			t.Errorf("a publish got %s", got)
		}
		w.call(1, lookupPort, "POST /mesh/forget", "", "node", "node3")
		take("wait")
		w.publishToEach(t, 1, 1)
	})
}

func TestHomesDoNotSpread(t *testing.T) {
	long(t)
	const keyed = "policy topic=t* key=topic"
	const fromNode1 = " home=node1\nwait\ncreate topic=t0\ncreate topic=t1\ncreate topic=t2\ncreate topic=t3\nwait\n"
	for name, c := range map[string]struct{ first, then string }{
		"against a policy":      {keyed + " replicas=3 home=node1", "wait"},
		"against a config file": {"configure node=0 topic=t* key=topic replicas=3 home=node1", "wait"},
		"to another policy":     {"configure node=1 topic=t* key=topic replicas=3", "wait"},
		"without replicas":      {keyed + " durability=fsync" + fromNode1, keyed + " durability=fsync"},
		"with dedupe":           {keyed + " replicas=3 dedupe=body" + fromNode1, keyed + " replicas=3 dedupe=body"},
		"to short disks":        {keyed + " replicas=3" + fromNode1, "disk node=2 fault=short\ndisk node=3 fault=short\n" + keyed + " replicas=3"},
	} {
		byHand(t, "mesh nodes=3\n"+c.first+"\nwait", func(w *world, take func(string)) {
			w.publishToEach(t, 1, 4)
			take(c.then + "\nwait for=45s")
			if got := w.loads(1); len(got) != 1 {
				t.Errorf("homes have spread %s: %v", name, got)
			}
		})
	}
}

func TestJournalsOfDrainedNodesEnd(t *testing.T) {
	long(t)
	byHand(t, "mesh nodes=3\npolicy topic=t* key=topic replicas=3\nwait", func(w *world, take func(string)) {
		w.publishToEach(t, 1, 6)
		take("policy topic=orders replicas=3 retain=24h\nwait\npublish node=1 count=2\npublish node=3 count=2")
		for node := 1; node <= 3; node++ {
			take(fmt.Sprintf("join\nwait\ndrain node=%d\nwait", node))
		}
		take("wait for=80s")
		for _, n := range w.running() {
			var a api.Journals
			w.call(n.number, nsqdPort, "GET /journals", "").into(&a)
			if len(a.Journals) != 3 || slices.ContainsFunc(a.Journals, func(j api.Journal) bool { return j.Owner == "" }) {
				t.Errorf("node %d has %+v, want the journals of the three new nodes", n.number, a.Journals)
			}
		}
		if got := w.loads(4); !slices.Equal(got, []int{2, 2, 2}) || w.depthOfAllTopics() != 6+4 {
			t.Errorf("the nodes have %v homes with %d messages", got, w.depthOfAllTopics())
		}
	})
}

func TestEarlyDeathOfANodeLeavesNoTopicWithoutAHome(t *testing.T) {
	long(t)
	for after := 300 * time.Millisecond; after < 2500*time.Millisecond; after += 400 * time.Millisecond {
		byHand(t, "mesh nodes=3 delay=20ms", func(w *world, take func(string)) {
			for i := range 6 {
				take(fmt.Sprintf("create node=%d topic=t%d", 1+i%3, i))
			}
			take(fmt.Sprintf("policy topic=t* key=topic replicas=3\nwait for=%v\nstop node=3 how=kill\nwait for=25s", after))
			w.publishToEach(t, 1, 6)
		})
	}
}

func TestPublishWaitsForASlowHomeButNotForASilentOne(t *testing.T) {
	script := "mesh nodes=3\npolicy topic=t* key=topic durability=fsync home=node1\nwait"
	byHand(t, script, func(w *world, take func(string)) {
		w.publishToEach(t, 2, 1)
		take("disk node=1 fault=slow")
		for range 40 {
			w.publishToEach(t, 2, 1)
		}
		take("heal\ncut node=1 from=2")
		began := time.Now()
		w.call(2, nsqdPort, "POST /pub", "x", "topic", "t0")
		if took := time.Since(began); took > 8*time.Second {
			t.Errorf("a publish has waited %v for a home that is cut off", took)
		}
	})
}

func TestSpreadingKeepsOrder(t *testing.T) {
	long(t)
	var before, during string
	for id, topic := range []string{"orders", "refunds", "invoices"} {
		policy := fmt.Sprintf("policy topic=%s key=/key replicas=3", topic)
		before += fmt.Sprintf("%s home=node1\ncreate topic=%s channel=billing\nwait for=1s\n%[1]s\n", policy, topic)
		during += fmt.Sprintf("traffic node=2 topic=%s count=200 every=100ms\n", topic)
		during += fmt.Sprintf("consume id=%d node=%[1]d topic=%s ready=3 work=400ms\n", 1+id, topic)
	}
	script, err := Parse("mesh nodes=3 keys=3 delay=2ms sync=5ms\n" + before + "wait for=20s\n" + during + "wait for=25s")
	must(err)
	var trace locked.Buffer
	if breach, _ := Run(t, script, &trace); breach != nil || !strings.Contains(trace.String(), "home handed over") {
		t.Errorf("got %v, want a handover and no breach; the trace is in %s", breach, result{script: script, trace: &trace}.save(t))
	}
}
