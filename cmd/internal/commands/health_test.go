package commands

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// The certificate of a node names the host as clients see it, not 127.0.0.1, and its authority may be unknown here.
func TestHealthOfANodeThatRequiresTLS(t *testing.T) {
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"status":"ready"}`) }))
	defer secure.Close()
	_, port, _ := net.SplitHostPort(secure.Listener.Addr().String())
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"message": "TLS_REQUIRED", "https_port": %s}`, port)
	}))
	defer plain.Close()
	var out, errOut bytes.Buffer
	status := Health().Run([]string{"--nsqd-http-address=" + plain.Listener.Addr().String()}, cli.Stdio{Out: &out, Err: &errOut})
	if status != cli.ExitOK || out.String() != "ready\n" {
		t.Errorf("exit status %d: %s%s", status, out.String(), errOut.String())
	}
}

func TestHealthTakesAnotherDaemonOnlyWithoutANode(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer server.Close()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	open, closed := conn.RemoteAddr().String(), conn.LocalAddr().String() // nobody can listen on a client's port
	for _, c := range []struct {
		node, daemon string
		want         int
	}{{closed, open, 0}, {closed, closed, 1}, {open, open, 1}} {
		var out strings.Builder
		args := []string{"--address=" + c.node, "--or-daemon=" + c.daemon}
		if got := Health().Run(args, cli.Stdio{Out: &out, Err: &out}); got != c.want {
			t.Errorf("%v: got status %d, want %d: %s", args, got, c.want, &out)
		}
	}
}
