//go:build linux || darwin || freebsd

package server

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestClientsAreRejectedNearFileLimit(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var logged strings.Builder
	l := limitConnections(socket, fullTCP, slog.New(slog.NewTextHandler(&logged, nil))).(*limitedListener)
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

	l.maxFD = 0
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
	if strings.Count(logged.String(), "rejecting clients") != 1 {
		t.Errorf("got log %q, want one warning", logged.String())
	}
}
