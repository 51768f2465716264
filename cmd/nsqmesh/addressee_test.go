package main

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
)

func TestCallForOneNodeIsNotCarriedOutByAnother(t *testing.T) {
	if testing.Short() {
		t.Skip("it runs many commands")
	}
	t.Parallel()
	for name, host := range map[string]string{"they have one address": "127.0.0.1", "its address leads to the other": "localhost"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var first netip.AddrPort
			count := 0
			o := operator{T: t, nodes: servertest.StartMesh(t, 2, func(o *server.Options) {
				count++
				o.NodeName = fmt.Sprint("node", count)
				if count == 1 {
					first = netip.MustParseAddrPort(o.HTTPAddress)
				} else {
					o.BroadcastAddress, o.BroadcastHTTPPort = host, int(first.Port())
				}
			})}
			o.publish(0, "orders", "here", 3)
			o.publish(1, "orders", "there", 4)
			o.publish(1, "logs", "there", 1)

			const cause = "another node answers at its --broadcast-address"
			o.await(1, `(?s)\b3 waiting.*node2.*`+cause+".*Give each node", "status")
			o.await(0, "node2", "topic", "delete", "logs", "--preview")
			o.await(1, cause, "node", "drain", "node2", "--grace=0s", "--stay")
			o.await(1, "node1 is not draining", "node", "drain", "node1", "--cancel")
			o.await(1, "node2.*"+cause, "topic", "empty", "orders")
			o.await(0, `^(there ..\n){4}$`, "message", "list", "orders", "--raw")
			o.await(0, "paused", "topic", "pause", "orders")
			o.await(0, `"uncounted":\["node2"\]`, "topic", "delete", "orders", "-o", "json")
			o.await(1, cause, "mesh", "--check")
			if host == "127.0.0.1" {
				o.await(1, "means several nodes", "node", "drain", first.String())
			} else {
				o.await(1, cause, "topic", "pause", "logs") // only node2 is called
			}
			o.await(1, cause, "journal", "status")

			o.run("policy", "change", "jobs", "max-attempts=1", "dead-letter-topic=dead")
			o.kill(0, "jobs", 2)
			o.await(0, "^dropped 2", "dead-letter", "drop", "jobs", "--all")

			if status, _, errOut := nsqmesh("node", "drain", "node2", "--stay", "--detach", "--address="+o.nodes[1].HTTP); status != 0 {
				t.Errorf("the node cannot be drained at its own port: %s", errOut)
			}
		})
	}
}
