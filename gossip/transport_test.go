package gossip

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
)

func TestUnverifiedStreamsShareALimit(t *testing.T) {
	tr, content := &transport{node: new(node), open: map[*memberlistConn]struct{}{}}, make([]byte, maxUnverified/2)
	receive := func(size int, want error) *memberlistConn {
		t.Helper()
		conn, _ := net.Pipe()
		c := &memberlistConn{Conn: conn, transport: tr, guard: streamGuard{cluster: "c", content: bytes.NewReader(content[:size])}}
		tr.open[c] = struct{}{}
		if _, err := io.Copy(io.Discard, c); !errors.Is(err, want) {
			t.Errorf("a stream of %d bytes ended with %v, want %v", size, err, want)
		}
		return c
	}
	first := receive(len(content), nil)
	receive(len(content), nil)
	refused := receive(len(content), errStreamRefused)
	receive(smallStream, nil)
	_, _ = first.Close(), refused.Close()
	receive(len(content), nil)
}
