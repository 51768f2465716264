// Package servertest runs a node, or a mesh, inside a test.
//
//	node := servertest.Start(t)
//	producer, err := nsq.NewProducer(node.TCP, nsq.NewConfig())
//
//	nodes := servertest.StartMesh(t, 3)
//	nodes[0].Apply("mesh.toml")
//	nodes[2].Crash()
//	err = consumer.ConnectToNSQLookupd(nodes[0].LookupHTTP)
//
// Nodes listen on free ports of 127.0.0.1, keep their data in a temporary directory, and stop when the test ends. Their logs are shown
// only if the test has failed. Tests that use them may run in parallel.
//
// The exported API of this package is stable: programs that use it keep working with later releases.
package servertest

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/sockets"
	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/internal/testing/ports"
)

// joinTimeout limits the wait for a mesh, which normally takes a moment.
const joinTimeout = time.Minute

// T is the part of testing.TB that this package needs. TestMain may supply its own, to share nodes between tests.
type T interface {
	Cleanup(func())
	Errorf(format string, args ...any)
	Failed() bool
	Fatalf(format string, args ...any)
	Helper()
	Logf(format string, args ...any)
	TempDir() string
}

// Node is a running node.
type Node struct {
	// Addresses says where the node listens.
	server.Addresses

	t       T
	options server.Options
	log     locked.Buffer

	// meshSize is the number of nodes that were started together. It limits the replicas in Apply.
	meshSize int

	// process and stop belong to the current run. Restart replaces them.
	process *process
	stop    func()
}

// Start starts a node and returns when it serves clients. Each function in change may alter its options first.
func Start(t T, change ...func(*server.Options)) *Node {
	t.Helper()
	n := &Node{t: t, options: server.Defaults(), meshSize: 1, stop: func() {}}
	o := &n.options
	o.DataPath, o.BroadcastAddress, o.StopGrace = t.TempDir(), "127.0.0.1", 0
	o.Log = slog.New(slog.NewTextHandler(&n.log, nil))
	free := func() string {
		port, release, err := ports.Reserve() // or another test could take it during a restart
		if err != nil {
			t.Fatalf("failed to start a node: %v", err)
		}
		t.Cleanup(release)
		return fmt.Sprint("127.0.0.1:", port)
	}
	listenAt(o, server.Addresses{
		TCP: free(), HTTP: free(), HTTPS: free(), LookupTCP: free(), LookupHTTP: free(), AdminHTTP: free(), Gossip: free(), Cluster: free(),
	})
	for _, f := range change {
		f(o)
	}
	t.Cleanup(func() {
		n.Stop()
		if t.Failed() {
			t.Logf("log of the node at %s:\n%s", n.TCP, &n.log)
		}
	})
	n.run()
	return n
}

// StartMesh starts size nodes, and returns when each is ready and lists all in its lookups. change applies to every node.
func StartMesh(t T, size int, change ...func(*server.Options)) []*Node {
	t.Helper()
	var nodes []*Node
	for i := range size {
		join := func(o *server.Options) {
			o.NodeID, o.NodeIDGiven = int64(i+1), true
			for _, n := range nodes {
				o.GossipSeeds = append(o.GossipSeeds, n.Gossip)
			}
		}
		nodes = append(nodes, Start(t, append([]func(*server.Options){join}, change...)...))
	}
	deadline := time.Now().Add(joinTimeout)
	for _, n := range nodes {
		n.meshSize = size
		for !n.hasJoined(size) {
			if time.Now().After(deadline) {
				t.Fatalf("the node at %s has not joined the mesh after %v", n.TCP, joinTimeout)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	return nodes
}

// Stop stops the node, which writes its messages to disk. It does nothing if the node is stopped.
func (n *Node) Stop() { n.stop() }

// Crash ends the node as kill -9 would: its connections break, its messages in memory are lost, and the other nodes must
// find out by themselves. Restart starts it again.
func (n *Node) Crash() {
	n.process.crash()
	n.Stop()
}

// Restart stops the node if it is running, and starts it with the same data and addresses.
func (n *Node) Restart() {
	n.t.Helper()
	n.Stop()
	listenAt(&n.options, n.Addresses)
	n.run()
}

func listenAt(o *server.Options, a server.Addresses) {
	o.TCPAddress, o.HTTPAddress, o.HTTPSAddress, o.AdminHTTPAddress = a.TCP, a.HTTP, a.HTTPS, a.AdminHTTP
	o.LookupTCPAddress, o.LookupHTTPAddress, o.GossipAddress, o.ClusterAddress = a.LookupTCP, a.LookupHTTP, a.Gossip, a.Cluster
}

// run starts the node on a network and disk that Crash can cut off, waits until it serves, and sets n.stop.
func (n *Node) run() {
	n.t.Helper()
	s := server.New(n.options)
	n.process = new(process)
	ctx, cancel := context.WithCancel(sockets.WithDisk(sockets.With(context.Background(), n.process), n.process))
	ended := make(chan error, 1)
	go func() {
		defer cancel()
		ended <- s.Run(ctx)
	}()
	select {
	case <-s.Ready():
	case err := <-ended:
		n.t.Fatalf("failed to start a node: %v", err)
	}
	n.Addresses = s.Addresses()
	n.stop = sync.OnceFunc(func() {
		if n.process.crashed {
			s.Hurry()
		}
		cancel()
		if err := <-ended; err != nil && !n.process.crashed {
			n.t.Errorf("the node at %s failed: %v", n.TCP, err)
		}
	})
}

// call sends a request to a port of a node. It keeps no connection, so that nothing is left when a test has ended.
func call(address string, r nodehttp.Request, answer any) error {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: joinTimeout}
	return nodehttp.Port{Client: client, URL: "http://" + address}.Call(context.Background(), r, answer)
}

// hasJoined reports whether the node's lookup lists size nodes. A node lists itself only when it is in sync with the mesh.
func (n *Node) hasJoined(size int) bool {
	var listed struct{ Producers []struct{} }
	err := call(n.LookupHTTP, nodehttp.Request{Method: http.MethodGet, Target: "/nodes"}, &listed)
	return err == nil && len(listed.Producers) >= size
}
