package tools

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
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
