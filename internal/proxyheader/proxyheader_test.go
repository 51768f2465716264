package proxyheader

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/iotest"
)

func TestOnlyHeadersAreReportedAndOnlyOnce(t *testing.T) {
	for sent, want := range map[string]int{
		"PROXY UNKNOWN\r\n": 1, "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00": 1,
		"": 0, "PROX": 0, "\r\n\r\nGET /": 0, "GET /PROXY": 0,
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		var log strings.Builder
		l = Watch(l, slog.New(slog.NewTextHandler(&log, nil)))
		for range 2 {
			client, err := net.Dial("tcp", l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			io.WriteString(client, sent)
			client.Close()
			conn, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(iotest.OneByteReader(conn)); string(got) != sent {
				t.Errorf("%q arrived as %q: %v", sent, got, err)
			}
			conn.Close()
		}
		if got := strings.Count(log.String(), "PROXY protocol"); got != want {
			t.Errorf("%q caused %d warnings, want %d", sent, got, want)
		}
	}
}
