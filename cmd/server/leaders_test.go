package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
)

// startReplicated starts three nodes, each with four messages of orders/c in its own replicated journal.
func (m virtualMesh) startReplicated() (nodes []virtualNode) {
	for i := range 3 {
		nodes = append(nodes, m.start(i+1))
	}
	nodes[0].mustPost("/policy/set?pattern=orders", `{"replicas":"3"}`)
	time.Sleep(time.Second)
	for _, n := range nodes {
		for _, topic := range []string{"orders", "plain"} {
			n.mustPost("/topic/create?topic="+topic, "")
			n.mustPost("/channel/create?channel=c&topic="+topic, "")
		}
	}
	time.Sleep(time.Minute)
	for _, n := range nodes {
		n.mustPost("/mpub?topic=orders", "1\n2\n3\n4")
	}
	return nodes
}

// restartTogether stops all nodes, and returns when they list each other again, but have not elected all leaders.
func (m virtualMesh) restartTogether(nodes []virtualNode) {
	for _, n := range nodes {
		n.stop()
	}
	for i := range nodes {
		nodes[i] = m.launch(i + 1)
	}
	for range 1000 {
		if !slices.ContainsFunc(nodes, virtualNode.hasYetToMeetItsMesh) {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	m.t.Fatal("the nodes do not meet")
}

// hasYetToMeetItsMesh reports whether the node has not opened its replicas, or knows of no quorum for one.
func (n virtualNode) hasYetToMeetItsMesh() bool {
	return slices.ContainsFunc(n.broker.Uncounted("orders", ""), func(s api.UncountedStore) bool {
		return s.Cause != api.StoreInElection || s.Journal == ""
	})
}

func (n virtualNode) decode(method, path, body string, into any) {
	n.t.Helper()
	status, text := n.call(method, path, body)
	if status != http.StatusOK || json.Unmarshal([]byte(text), into) != nil {
		n.t.Fatalf("%s: %d %s", path, status, text)
	}
}

func (n virtualNode) empty(topic string) (r admin.Result) {
	n.t.Helper()
	n.decode("POST", "/api/v1/actions", fmt.Sprintf(`{"kind":"empty-channel","topic":%q,"channel":"c"}`, topic), &r)
	return r
}

// wantDepthAtRest checks the depth of orders/c once all journals have returned to their owners.
func wantDepthAtRest(t *testing.T, n virtualNode, want int64) {
	t.Helper()
	time.Sleep(time.Minute)
	var l admin.Listing
	n.decode("GET", "/api/v1/listing?topic=orders", "", &l)
	if len(l.Uncounted) > 0 || len(l.Channels) != 1 || l.Channels[0].Depth != want {
		t.Errorf("got the channels %+v without %v, want a depth of %d", l.Channels, l.Uncounted, want)
	}
}

func TestEmptyAfterARestartOfAllNodesLeavesNothing(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		nodes := m.startReplicated()
		wantDepthAtRest(t, nodes[0], 12)
		m.restartTogether(nodes)
		began := time.Now()
		if r := nodes[0].empty("orders"); r.OK {
			wantDepthAtRest(t, nodes[0], 0)
		} else if time.Since(began) < admin.LeaderWait { // after split votes, an election can outlast the wait
			t.Error(r.Summary)
		}
	})
}

func TestEmptiesOfSingleNodesWaitForAnElection(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		nodes := m.startReplicated()
		m.restartTogether(nodes)
		began := time.Now()
		nodes[0].mustPost("/channel/empty?topic=plain&channel=c", "")
		if took := time.Since(began); took > 10*time.Millisecond {
			t.Errorf("the empty of a memory topic took %v", took)
		}
		for _, n := range nodes {
			if status, text := n.call("POST", "/channel/empty?topic=orders&channel=c", ""); status != http.StatusOK {
				if time.Since(began) < 3*time.Second { // after a split vote, an election can outlast the wait
					t.Errorf("got %d %s", status, text)
				}
				return
			}
		}
		wantDepthAtRest(t, nodes[0], 0)
	})
}

func TestEmptyWithoutAQuorumFailsOnlyForAReplicatedTopic(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		nodes := m.startReplicated()
		nodes[2].stop()
		nodes[1].stop()
		time.Sleep(time.Minute)
		if r := nodes[0].empty("orders"); r.OK || r.Err() == nil || !strings.Contains(r.Summary, "has no quorum") {
			t.Errorf("got the result %+v", r)
		}
		if r := nodes[0].empty("plain"); r.Err() != nil {
			t.Error(r.Err())
		}
		nodes[0].wantAnswer("/channel/empty?topic=orders&channel=c", http.StatusServiceUnavailable, "has no quorum")
		nodes[0].mustPost("/channel/empty?topic=orders&channel=c&scope=local", "")
		nodes[0].mustPost("/channel/empty?topic=plain&channel=c", "")
	})
}

func TestPreviewOfAPolicyListsADrainingNode(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		asked, draining := m.start(1), m.start(2)
		draining.mustPost("/pub?topic=plain", "x")
		draining.mustPost("/drain?stay=true&wait=1m", "")
		time.Sleep(time.Second)
		var report api.PolicyChange
		asked.decode("POST", "/policy/preview?pattern=plain", `{"message-ttl":"1s"}`, &report)
		if fmt.Sprint(report.Uncounted) != "[n2]" {
			t.Errorf("got the report %+v", report)
		}
	})
}

func TestSearchOnTheSmallerSideOfAPartitionNamesTheOthers(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		nodes := m.startReplicated()
		alone, asked := nodes[0], nodes[1]
		asked.mustPost("/policy/set?pattern=new", `{"replicas":"3"}`)
		time.Sleep(time.Second)

		m.net.Split([]*simnet.Host{alone.host}, []*simnet.Host{nodes[1].host, nodes[2].host})
		asked.mustPost("/pub?topic=new", "x") // the replicas of the lone node never get this topic
		alone.mustPost("/topic/create?topic=new", "")
		for range 2 { // before and after the nodes count as dead
			var found api.Found
			alone.decode("GET", "/messages/find?topic=new", "", &found)
			if len(found.Missing) < 2 {
				t.Errorf("the lone node has found %+v", found)
			}
			time.Sleep(time.Minute)
		}
		var found api.Found
		asked.decode("GET", "/messages/find?topic=new", "", &found)
		if len(found.Messages) != 1 || len(found.Missing) > 0 {
			t.Errorf("the larger side has found %+v", found)
		}
	})
}
