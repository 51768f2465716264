package registry

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
)

// gossipNode is a node with a registry and gossip, on a simulated network.
type gossipNode struct {
	*Registry
	mesh *gossip.Mesh
	host *simnet.Host
	stop context.CancelFunc
}

func startRegistry(t *testing.T, net *simnet.Network, place, number int) *gossipNode {
	ctx, stop := context.WithCancel(t.Context())
	ip := fmt.Sprintf("10.0.0.%d", place)
	n := &gossipNode{Registry: New(Options{ID: id(number), Generation: 1}, nil), host: net.Host(ip), stop: stop}
	n.mesh = gossip.New(gossip.Config{
		ID: id(number), Name: fmt.Sprint("node-", place), Bind: ip + ":4155", LinkBind: ip + ":4156", Network: n.host,
		Seeds: []string{"10.0.0.1:4155", "10.0.0.2:4155", "10.0.0.3:4155"}, State: n.Registry, OnChange: n.MembersChanged,
	})
	if err := n.mesh.Listen(); err != nil {
		t.Fatal(err)
	}
	n.Connect(n.mesh)
	n.SetNode(Node{Name: fmt.Sprint("node-", place), BroadcastAddress: ip, TCPPort: 4150, HTTPPort: 4151})
	go func() { _ = n.Run(ctx) }()
	go func() { _ = n.mesh.Run(ctx) }()
	return n
}

// A node that comes back with an empty disk is a new node. Its predecessor disappears on every node, even on one
// that never met the predecessor and received its document from others.
func TestNodesAgreeAfterDisksWereWiped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := simnet.New(1)
		nodes := map[int]*gossipNode{}
		for place := 1; place <= 3; place++ {
			nodes[place] = startRegistry(t, net, place, place)
		}
		defer func() {
			for _, n := range nodes {
				n.stop()
			}
			time.Sleep(time.Minute) // memberlist does not wait for its goroutines
		}()
		time.Sleep(10 * time.Second)
		nodes[1].SetTopic("t", with("one"))
		nodes[2].SetTopic("t", with("two"))
		time.Sleep(time.Second)
		for place := 1; place <= 2; place++ {
			nodes[place].host.Crash()
			nodes[place].stop()
			time.Sleep(500 * time.Millisecond)
			nodes[place] = startRegistry(t, net, place, 10+place)
			time.Sleep(500 * time.Millisecond)
		}
		time.Sleep(20 * time.Second)
		for place, n := range nodes {
			if n.Hash() != nodes[3].Hash() {
				t.Errorf("node %d has other documents than node 3", place)
			}
			wantLookup(t, n.Registry, "t", "one,two | ")
		}
	})
}

func TestDocumentsOfForgottenNodesAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers := &fakeMembership{}
		a, b, other := New(Options{ID: id(1)}, peers), New(Options{ID: id(2)}, &fakeMembership{}), newTest(3)
		runUntilCleanup(t, a)
		other.SetTopic("t", with("c"))
		pull(t, a, other)
		pull(t, b, other)
		peers.forget(id(3))
		a.MembersChanged()
		synctest.Wait()
		wantLookup(t, a, "t", "c | 10.0.0.3") // it is alive
		peers.setDead(id(3), true)
		a.MembersChanged()
		synctest.Wait()
		wantLookup(t, a, "t", "c | ")
		if want := a.Missing(b.Digest()); want != nil {
			t.Error("a node that has not yet forgotten it brings it back")
		}
		for _, chunk := range b.Answer(appendHead([]byte{wireVersion}, id(3), 0, 0)) {
			if _, err := a.Merge(chunk); err != nil {
				t.Fatal(err)
			}
		}
		wantLookup(t, a, "t", "c | ")
	})
}
