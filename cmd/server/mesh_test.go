package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// allAliveMesh is a mesh whose nodes are all alive, also those that only the registry knows.
type allAliveMesh struct{ *gossip.Mesh }

func (allAliveMesh) Alive(string) bool { return true }

func TestAFullMeshRefusesANode(t *testing.T) {
	first, second := startPair(t) // a lone node would withdraw the documents when it founds a mesh
	for n := range registry.NodeIDs {
		other := registry.New(registry.Options{ID: fmt.Sprintf("%032x", n+1), Generation: 1}, nil)
		other.SetNode(registry.Node{NodeID: n, NodeIDOrigin: registry.ChosenNodeID})
		for _, member := range []testNode{first, second} { // the late node may sync with either
			for _, chunk := range other.Answer(member.registry.Missing(other.Digest())) {
				if _, err := member.registry.Merge(chunk); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	var late *Server
	opts := loopback(t)
	opts.GossipSeeds = []string{first.Addresses().Gossip}
	opts.Config = func(Options, func([]string)) httpapi.Config { // called before the node joins
		late.registry.Connect(allAliveMesh{late.mesh})
		return noConfig{}
	}
	late = New(opts)
	late.seedTimeout = testkit.Patience // the default is too short on a busy machine
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	defer cancel()
	if err := late.Run(ctx); !errors.Is(err, registry.ErrMeshFull) {
		t.Errorf("Run returned %v, want ErrMeshFull", err)
	}
	for _, d := range first.registry.Documents() {
		if d.Owner == late.id {
			t.Error("the others know the node that was refused")
		}
	}
}

func TestNodeThatStartsAloneNamesTheOthersAsMissing(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	mustPost(t, "", a.Addresses().HTTP+"/policy/set?pattern=orders", `{"retain":"1h"}`)
	mustPost(t, "", a.Addresses().HTTP+"/pub?topic=orders", "x")
	listsB := func() bool {
		text, _ := os.ReadFile(a.file(membersFile))
		return strings.Contains(string(text), ` # {"id":"`+b.id) // as a member, after its address
	}
	testkit.Wait(t, "the members to be saved", listsB)
	a.stop()
	b.stop()
	alone := startNode(t, func(o *Options) { o.NodeName, o.DataPath = "a", a.opts.DataPath })
	at := alone.Addresses()
	for url, want := range map[string]string{
		at.LookupHTTP + "/mesh":                 `"name":"b"`,
		at.HTTP + "/backup":                     `"remembered":true`,
		at.HTTP + "/messages/find?topic=orders": "is down",
		at.AdminHTTP + "/api/v1/risk":           "Start b again",
	} {
		testkit.Wait(t, url+" to say "+want, func() bool {
			_, text := call(t, "", "GET", url, "")
			return strings.Contains(text, want)
		})
	}
	answer, err := http.Get("http://" + at.HTTP + "/messages?topic=orders&from=start")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if got := answer.Header.Get(api.MissingHeader); got != "b" {
		t.Errorf("/messages names %q as missing, want b", got)
	}
	mustPost(t, "", at.LookupHTTP+"/mesh/forget?node=b", "")
	testkit.Wait(t, "the last other member to be forgotten for good", func() bool { return !listsB() })
}

func TestRestartedNodeStillMissesALostMember(t *testing.T) {
	for _, sidecar := range []bool{false, true} {
		onVirtualTime(t, func(t *testing.T, m virtualMesh) {
			n := m.start(1, func(o *Options) { o.AdminHTTPAddress = o.BroadcastAddress + ":4171" })
			lost := m.start(2, func(o *Options) { o.Sidecar = sidecar })
			lost.mustPost("/pub?topic=t", "x")
			time.Sleep(30 * time.Second)
			lost.host.Crash()
			_ = lost.end() // nobody gets its goodbye
			time.Sleep(time.Minute)
			n.stop()
			n = m.start(1)
			if !n.hasMetric(`nsqmesh_mesh_members{status="dead"} 1`) {
				t.Errorf("sidecar=%t: the metrics have no dead member", sidecar)
			}
			if empty, known := n.mesh.LastCount(lost.id); empty || !known {
				t.Errorf("sidecar=%t: its last count has empty=%t and known=%t", sidecar, empty, known)
			}
			if got := n.raft.MayLag(t.Context()); got == sidecar { // only a permanent node may have the catalog's log
				t.Errorf("sidecar=%t: the catalog may lag: %t", sidecar, got)
			}
		})
	}
}

func TestAdminCanWaitForTheNewTopicOfAnotherNode(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n, other := m.start(1), m.start(2)
		m.net.SetLatency(50 * time.Millisecond)
		_, err := other.broker.Topic("t")
		noError(t, err)
		n.admin.CatchUp(other.id, "t")
		if holders := n.registry.Holders("t"); len(holders) != 1 {
			t.Errorf("the topic is on %v", holders)
		}
	})
}
