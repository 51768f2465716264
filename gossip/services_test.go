package gossip

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"
)

// The dialler of a stream that nobody will accept must not wait for its timeout.
func TestStreamThatArrivesAsItsListenerClosesIsClosed(t *testing.T) {
	sv := &services{}
	listener := sv.StreamListener("p")
	found := sv.listenerFor("p")
	listener.Close()
	for range streamBacklog {
		near, far := net.Pipe()
		_ = far.SetReadDeadline(time.Now().Add(time.Second))
		found.deliver(&Stream{Conn: near})
		if _, err := far.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Fatalf("the dialler got %v, want EOF", err)
		}
	}
}
