//go:build linux || darwin || freebsd

package server

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestClientsAreRejectedNearFileLimit(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var logged strings.Builder
	all := newConnections(maxOpenFiles(), slog.New(slog.NewTextHandler(&logged, nil)))
	l := all.limit(socket, fullTCP)
	dial := func() net.Conn {
		c, err := net.Dial("tcp", socket.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	first := dial()
	defer first.Close()
	served, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer served.Close()

	all.forClients = 0
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = l.Accept()
	}()
	for range 2 {
		c := dial()
		if answer, _ := io.ReadAll(c); string(answer) != fullTCP || int(answer[3]) != len(fullTCP)-4 {
			t.Errorf("a rejected client got %q, want %q", answer, fullTCP)
		}
		_ = c.Close()
	}
	_ = socket.Close()
	<-ended
	if got := all.refused.Load(); got != 2 {
		t.Errorf("counted %d refusals, want 2", got)
	}
	if strings.Count(logged.String(), "rejecting clients") != 1 {
		t.Errorf("got log %q, want one warning", logged.String())
	}
}

func TestNobodyHoldsTheReserve(t *testing.T) {
	all := &connections{maxReserve: 2, log: slog.New(slog.DiscardHandler)}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	all.limitHTTP(server.Config)
	server.Start()
	defer server.Close()
	var silent []net.Conn
	for range all.maxReserve {
		c, err := net.Dial("tcp", server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		silent = append(silent, c)
	}
	for path, want := range map[string]int{"/health/live": http.StatusOK, "/stats": http.StatusOK, "/pub": http.StatusServiceUnavailable, "/receive": http.StatusServiceUnavailable} {
		answer, err := server.Client().Get(server.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode != want || !answer.Close {
			t.Errorf("%s: got %s, closing %v, want %d and the end of the connection", path, answer.Status, answer.Close, want)
		}
	}
	if got := all.refused.Load(); got < 3 {
		t.Errorf("counted %d refusals, want two requests and an evicted connection", got)
	}
	_ = silent[0].SetDeadline(time.Now().Add(testkit.Patience))
	if _, err := io.ReadAll(silent[0]); err != nil {
		t.Errorf("the oldest connection has not made room: %v", err)
	}
}

func TestNodeWarnsThatItTurnsClientsAway(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	at, connections := n.Addresses(), n.listeners.connections
	connections.countRefusal()
	const warning = "turns new connections away"
	for url, want := range map[string]string{
		at.HTTP + "/api/v1/overview":        warning,
		at.AdminHTTP + "/nodes/" + n.name(): warning,
		at.HTTP + "/metrics":                "nsqmesh_connections_refused_total 1\n",
		at.HTTP + "/health/ready":           `"ready"`,
	} {
		testkit.Wait(t, url+" to say "+want, func() bool {
			_, text := call(t, "", "GET", url, "")
			return strings.Contains(text, want)
		})
	}
	connections.refusedAt.Store(new(time.Now().Add(-time.Minute)))
	if n.vitals().RefusesClients {
		t.Error("the warning does not end")
	}
}
