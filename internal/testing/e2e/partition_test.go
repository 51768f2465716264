package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// Real processes run on a real network, in which routing rules in the hub drop packets silently.
func TestMeshSurvivesNetworkFaults(t *testing.T) {
	long(t)
	const hosts = 4
	if !inHub(t, hosts) {
		return
	}
	const topic = "orders"
	var nodes []*process
	for i := 1; i <= hosts; i++ {
		nodes = append(nodes, startHost(t, i))
	}
	waitForNodes(t, hosts, nodes...)
	for _, n := range nodes {
		post(t, n.nsqd("/pub?topic="+topic), "x")
	}
	sees := func(by []*process, want []*process) bool {
		return !slices.ContainsFunc(by, func(n *process) bool { return !n.listsProducers(topic, want...) })
	}
	allSee := func(by []*process, want ...*process) time.Duration {
		t.Helper()
		return testkit.Wait(t, fmt.Sprintf("%d producers at %d nodes", len(want), len(by)), func() bool { return sees(by, want) })
	}
	allSee(nodes, nodes...)

	t.Run("one direction between two hosts is lost", func(t *testing.T) {
		mend := cut(t, 1, 2)
		defer mend()
		checkMostly(t, 6*time.Second, "all there", func() bool { return sees(nodes, nodes) })
		post(t, nodes[0].nsqd("/pub?topic=oneway1"), "x")
		post(t, nodes[1].nsqd("/pub?topic=oneway2"), "x")
		took := testkit.Wait(t, "news by way of the others", func() bool {
			return nodes[1].listsProducers("oneway1", nodes[0]) && nodes[0].listsProducers("oneway2", nodes[1])
		})
		t.Logf("news take %v around the cut", took)
	})

	t.Run("a partition in halves", func(t *testing.T) {
		left, right := nodes[:2], nodes[2:]
		mend := split(t, []int{1, 2}, []int{3, 4})
		took := allSee(left, left...) + allSee(right, right...)
		t.Logf("the halves have dropped each other after %v", took)
		post(t, left[0].nsqd("/pub?topic=left"), "x")
		post(t, right[0].nsqd("/pub?topic=right"), "x")
		post(t, right[1].lookupd("/topic/create?topic=wanted"), "")
		time.Sleep(3 * time.Second)
		mend()
		took = allSee(nodes, nodes...) + testkit.Wait(t, "the topics of the other half", func() bool {
			return !slices.ContainsFunc(nodes, func(n *process) bool {
				return !n.listsProducers("left", left[0]) || !n.listsProducers("right", right[0]) || !slices.Contains(n.topics(), "wanted")
			})
		})
		t.Logf("equal %v after the heal", took)
	})

	t.Run("one host is cut off", func(t *testing.T) {
		lost, rest := nodes[3], nodes[:3]
		mend := split(t, []int{4}, []int{1, 2, 3})
		t.Logf("dropped after %v", allSee(rest, rest...))
		testkit.Wait(t, "isolation", lost.isolated)
		allSee(nodes[3:], nodes...)
		checkMostly(t, 3*time.Second, "all known to the one that is cut off", func() bool { return sees(nodes[3:], nodes) })
		mend()
		t.Logf("back %v after the heal", allSee(nodes, nodes...))
		testkit.Wait(t, "the end of isolation", func() bool { return !lost.isolated() })
	})

	t.Run("a bad network", func(t *testing.T) {
		mend := degradeNetwork(t, hosts, "loss", "5%", "delay", "5ms", "5ms")
		defer mend()
		for i := range 200 {
			post(t, nodes[i%hosts].nsqd(fmt.Sprintf("/pub?topic=lossy%d", i)), "x")
		}
		checkMostly(t, 2*time.Second, "all there", func() bool { return sees(nodes, nodes) })
		took := testkit.Wait(t, "all topics everywhere", func() bool {
			return !slices.ContainsFunc(nodes, func(n *process) bool { return len(n.topics()) != len(nodes[0].topics()) || len(n.topics()) < 200 })
		})
		t.Logf("all topics are everywhere %v after the last one", took)
	})
}

// topics returns the topics that the node's lookup API lists.
func (p *process) topics() []string {
	p.t.Helper()
	var answer struct{ Topics []string }
	if err := json.Unmarshal([]byte(get(p.t, p.lookupd("/topics"))), &answer); err != nil {
		p.t.Error(err)
	}
	return answer.Topics
}

// isolated reports whether the node's /mesh says that it is isolated.
func (p *process) isolated() (isolated bool) {
	var report api.Mesh
	if err := json.Unmarshal([]byte(get(p.t, p.lookupd("/mesh"))), &report); err != nil {
		p.t.Error(err)
	}
	return report.Isolated
}

// A node from which all others are cut off must not tell its clients that there is nobody else.
func TestIsolatedNodeAnswersFromLastView(t *testing.T) {
	long(t)
	const topic = "orders"
	nodes := startMesh(t, 3)
	one, others := nodes[0], nodes[1:]
	for _, n := range nodes {
		post(t, n.nsqd("/pub?topic="+topic), "x")
	}
	testkit.Wait(t, "all producers", func() bool { return one.listsProducers(topic, nodes...) })
	if one.isolated() {
		t.Error("a node among others is isolated")
	}
	for _, n := range others {
		n.hang()
		t.Cleanup(func() {
			if n.Running() {
				n.Signal(syscall.SIGCONT)
			}
		})
	}
	t.Logf("isolated after %v", testkit.Wait(t, "isolation", one.isolated))
	testkit.Wait(t, "all producers still", func() bool { return one.listsProducers(topic, nodes...) })
	for end := time.Now().Add(4 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if !one.listsProducers(topic, nodes...) {
			t.Fatalf("only %v are left", one.producers(lookupPath(topic)))
		}
	}
	others[0].Kill() // even an isolated node detects a kill
	testkit.Wait(t, "the killed one to be gone", func() bool { return one.listsProducers(topic, one, others[1]) })
	others[1].Signal(syscall.SIGCONT)
	t.Logf("running again: no longer isolated after %v", testkit.Wait(t, "the end of isolation", func() bool { return !one.isolated() }))
	if !one.listsProducers(topic, one, others[1]) {
		t.Errorf("in the end there are %v", one.producers(lookupPath(topic)))
	}
}
