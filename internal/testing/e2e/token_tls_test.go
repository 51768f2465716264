package e2e

import (
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
)

// watchedPort returns an address that leads to a port, and fails the test if a client sends the secret there in the clear.
func watchedPort(t *testing.T, port, secret string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() { l.Close(); running.Wait() })
	pass := func(client net.Conn) {
		node, err := net.Dial("tcp", port)
		if err != nil {
			t.Error(err)
			return
		}
		defer node.Close()
		running.Go(func() { io.Copy(client, node); client.Close() })
		var sent strings.Builder
		io.Copy(node, io.TeeReader(client, &sent))
		if strings.Contains(sent.String(), secret) {
			t.Error("the token was sent in the clear")
		}
	}
	running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() { pass(client) })
		}
	})
	return l.Addr().String()
}

func TestATokenUsesTLSWhereverANodeHasIt(t *testing.T) {
	users, ca := filepath.Join(t.TempDir(), "users"), certtest.New(t)
	_, token, _ := nsqmesh("", "user", "create", "--file="+users, "--token", "root", "admin")
	token = strings.TrimSpace(token)
	cert, key := ca.Issue("localhost")
	flags := []string{"--auth-file=" + users, "--auth-clients", "--tls-cert=" + cert, "--tls-key=" + key, "--https-address=127.0.0.1:0"}
	publish := func(want int, says string, options ...string) {
		t.Helper()
		status, _, errOut := nsqmesh("an order\n", append([]string{"pub", "orders", "--retry=0", "--token=" + token}, options...)...)
		if status != want || !strings.Contains(errOut, says) {
			t.Errorf("%v: exit status %d, %s", options, status, errOut)
		}
	}
	optional := startNode(t, t.TempDir(), flags...)
	publish(exitOK, "", "--nsqd-tcp-address="+watchedPort(t, optional.addr.TCP, token))
	publish(exitOK, "", "--nsqd-tcp-address="+watchedPort(t, optional.addr.TCP, token), "--http-client-tls-insecure-skip-verify")

	required := startNode(t, t.TempDir(), append(flags, "--tls-required=true")...)
	watched, trust := "--nsqd-tcp-address="+watchedPort(t, required.addr.TCP, token), "--producer-opt=tls_insecure_skip_verify,true"
	publish(exitFault, "x509", watched)
	publish(exitOK, "", watched, trust)
	publish(exitOK, "", "--address="+required.addr.LookupHTTP, trust)
}
