package admin

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// Nodes in a container network announce an address that works from outside only.
func TestDialFallsBackToGossipHost(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) }))
	defer node.Close()
	host, port, err := net.SplitHostPort(node.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	client := newClient(time.Minute, nil)
	defer client.CloseIdleConnections()
	for outside, reached := range map[string]bool{"127.9.9.9": true, host: true} { // nothing listens on the first
		c := caller{client: client, base: "http://" + net.JoinHostPort(outside, port), gossip: host}
		if err := c.get(t.Context(), "/", nil); (err == nil) != reached {
			t.Errorf("at %s: %v", outside, err)
		}
	}
	c := caller{client: newClient(time.Minute, nil), base: "http://" + net.JoinHostPort("127.9.9.9", port)}
	if err := c.get(t.Context(), "/", nil); err == nil {
		t.Error("a node without a gossip address was reached at another one")
	}
}

func TestUntrustedCertificateNamesTheOption(t *testing.T) {
	node := httptest.NewTLSServer(http.NotFoundHandler())
	defer node.Close()
	node.Config.ErrorLog = nil
	err := caller{client: newClient(time.Minute, nil), base: node.URL}.get(t.Context(), "/", nil)
	if err == nil || !strings.Contains(err.Error(), "--tls-root-ca-file") {
		t.Errorf("got error %v", err)
	}
}
