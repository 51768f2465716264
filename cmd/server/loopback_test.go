package server

import (
	"fmt"
	"net"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/trust"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestLocalCommandsFindANodeThatIsBoundToAnotherAddress(t *testing.T) {
	probe, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip("no IPv6 loopback: ", err)
	}
	probe.Close()
	testkit.Retry(t, func() error { // another program may have the same port on 127.0.0.1
		n := startNode(t, func(o *Options) {
			o.TCPAddress, o.GossipAddress, o.LookupHTTPAddress, o.OptionalAddresses = "[::1]:0", "", ":0", []string{":0"}
		})
		defer n.stop()
		if _, extended := n.listeners.lookupHTTP.(*trust.Listener).Listener.(*listenerPair); !extended {
			return fmt.Errorf("lookups listen only on %s", n.Addresses().LookupHTTP)
		}
		for _, host := range []string{"[::1]", "127.0.0.1"} {
			wantAnswer(t, "", "GET", fmt.Sprint(host, ":", portOf(n.listeners.lookupHTTP), "/api/v1/topics"), 200)
		}
		return nil
	})
}
