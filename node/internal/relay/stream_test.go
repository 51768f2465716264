package relay

import (
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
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

// writeCounter is a connection that counts its writes, and discards them.
type writeCounter struct {
	net.Conn
	writes, bytes atomic.Int64
}

func (c *writeCounter) Write(b []byte) (int, error) {
	c.writes.Add(1)
	c.bytes.Add(int64(len(b)))
	return len(b), nil
}

func TestFramesOfManyChannelsShareWrites(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // as on a busy node, where no other processor is free to write
	synctest.Test(t, func(t *testing.T) {
		const channels, frameSize = 100, 6
		here, _ := net.Pipe()
		conn := &writeCounter{Conn: here}
		s := newStream(conn, receivedDelay)
		defer s.close()
		go s.writeLoop()
		synctest.Wait()
		var senders sync.WaitGroup
		for number := range uint64(channels) {
			senders.Go(func() { s.send(frameEnd, appendNumber(number)) })
		}
		senders.Wait()
		synctest.Wait()
		if writes, bytes := conn.writes.Load(), conn.bytes.Load(); writes > channels/4 || bytes != channels*frameSize {
			t.Errorf("%d frames of %d bytes took %d writes of %d bytes in all", channels, frameSize, writes, bytes)
		}
	})
}

func TestSmallerPullDoesNotShrinkTheBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.publish("b", "one")
		m.consume("a", 1000).take()
		r := m.nodes["b"].relay
		r.downstreamMu.Lock()
		rc := r.sessions["a"].consumer(1)
		r.downstreamMu.Unlock()
		rc.pull(pullMessages, queue.Load{}, (*stream).send)
		rc.pull(1, queue.Load{}, (*stream).send)
		time.Sleep(2 * diskWait)
		rc.mu.Lock()
		defer rc.mu.Unlock()
		if got := cap(rc.batch); got < pullMessages {
			t.Errorf("the buffer has room for %d messages, so the next pull of %d allocates another", got, pullMessages)
		}
	})
}
