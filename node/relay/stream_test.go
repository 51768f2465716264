package relay

import (
	"io"
	"net"
	"testing"
)

func TestLargeFramesDoNotPileUp(t *testing.T) {
	here, there := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, there) }()
	s := newStream(here, receivedDelay)
	defer s.close()
	for range 10 {
		s.makeRoom()
		s.add(frameMessages, func(b []byte) []byte { return append(b, make([]byte, pullBytes)...) })
		if len(s.buf) > 2*pullBytes {
			t.Fatalf("%d bytes wait to be written", len(s.buf))
		}
	}
}
