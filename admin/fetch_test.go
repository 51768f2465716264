package admin

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// Nodes in a container network announce an address that works from outside only.
func TestDialFallsBackToGossipHost(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) }))
	defer node.Close()
	host, port, err := net.SplitHostPort(node.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	client := nodehttp.NewClient(time.Minute, nil)
	defer client.CloseIdleConnections()
	for outside, reached := range map[string]bool{"127.9.9.9": true, host: true} { // nothing listens on the first
		c := caller{port: nodehttp.Port{Client: client, URL: "http://" + net.JoinHostPort(outside, port), Fallback: host}}
		if err := c.get(t.Context(), "/", nil); (err == nil) != reached {
			t.Errorf("at %s: %v", outside, err)
		}
	}
	hasty := nodehttp.NewClient(time.Second, nil) // macOS lets this dial time out
	c := caller{port: nodehttp.Port{Client: hasty, URL: "http://" + net.JoinHostPort("127.9.9.9", port)}}
	if err := c.get(t.Context(), "/", nil); err == nil {
		t.Error("a node without a gossip address was reached at another one")
	}
}

func TestUntrustedCertificateNamesTheOption(t *testing.T) {
	node := httptest.NewTLSServer(http.NotFoundHandler())
	defer node.Close()
	node.Config.ErrorLog = nil
	err := caller{port: nodehttp.Port{Client: nodehttp.NewClient(time.Minute, nil), URL: node.URL}}.get(t.Context(), "/", nil)
	if err == nil || !strings.Contains(err.Error(), "--tls-root-ca-file") {
		t.Errorf("got error %v", err)
	}
}

func TestTheTokenOfNodesStaysOffThePlainPortWhereTLSIsRequired(t *testing.T) {
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		fmt.Fprint(w, req.Header.Get("Authorization"))
	}))
	defer secure.Close()
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Authorization") != "" {
			t.Error("the token was sent in the clear")
		}
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"https_port":%d}`, secure.Listener.Addr().(*net.TCPAddr).Port)
	}))
	defer plain.Close()
	var got string
	err := caller{port: nodehttp.Port{Client: secure.Client(), URL: plain.URL, Token: "secret", Guard: new(nodehttp.TokenGuard), Member: true}}.get(t.Context(), "/", &got)
	if err != nil || got != "Bearer secret" {
		t.Errorf("over TLS the node got %q, %v", got, err)
	}
}

// A stopping node decides by these answers how many messages another one can take.
func TestVitalsOfAMemberAreCurrentOrAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(3, fakeStats(0))
		f.nodes[2].fails = map[string]int{vitalTarget: http.StatusInternalServerError}
		a := f.admin()
		for _, free := range []int64{100, 1} {
			f.set(1, func(n *fakeNode) { n.vitals = &api.Vitals{DiskFree: free} })
			if v, err := a.VitalsOf(t.Context(), "id-n2"); err != nil || v.DiskFree != free {
				t.Errorf("got %d free bytes and %v, want %d", v.DiskFree, err, free)
			}
		}
		for _, id := range []string{"id-n3", "no member"} {
			if _, err := a.VitalsOf(t.Context(), id); err == nil {
				t.Errorf("%s has vitals", id)
			}
		}
	})
}

func TestCacheKeepsNoValueThatItHasDropped(t *testing.T) {
	c := newCache(time.Second)
	value, _ := cached(t.Context(), c, cacheKey{}, time.Hour, func() (*[1 << 10]byte, error) { return new([1 << 10]byte), nil })
	dropped := weak.Make(value)
	c.invalidate("")
	testkit.Wait(t, "the collection of the value", func() bool {
		runtime.GC()
		return dropped.Value() == nil
	})
}
