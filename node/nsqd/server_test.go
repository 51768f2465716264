package nsqd

import (
	"errors"
	"net"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// TestCloseLeavesNothing closes a server with connections in all their states; in a bubble no goroutine may be left.
func TestCloseLeavesNothing(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		silent := newClient(t, h.pipe())
		halfMagic := newClient(t, h.pipe())
		halfMagic.Send("  V")
		halfBody := h.open()
		halfBody.Send("PUB t\n", int32Bytes(10), "abc")
		consumer := h.open()
		consumer.Send("SUB t c\nRDY 1\n")
		consumer.expect("response OK")
		synctest.Wait()
		h.server.Close()
		for _, c := range []*client{silent, halfMagic, consumer} {
			c.expectClosed()
		}
		if n := len(h.server.Clients()); n != 0 {
			t.Errorf("%d clients are left, want 0", n)
		}
		late := newClient(t, h.pipe())
		late.expectClosed()
	})
}

func TestCloseEndsSockets(t *testing.T) {
	h := newHarness(t, testOptions())
	l := h.listen("tcp", "127.0.0.1:0")
	var clients []*client
	for range 10 {
		c := h.dial(l)
		c.Send("SUB t c\nRDY 1\n")
		c.expect("response OK")
		clients = append(clients, c, h.dialRaw(l))
	}
	h.close()
	for _, c := range clients {
		c.expectClosed()
	}
	if conn, err := net.Dial("tcp", l.Addr().String()); err == nil {
		conn.Close()
		t.Error("the listener still accepts")
	}
	if err := h.server.Serve(l); err != nil && !errors.Is(err, net.ErrClosed) {
		t.Errorf("serving after Close: %v", err)
	}
}

// TestIdleConsumersAreCheap measures what a consumer that waits costs, the queue's part, both stacks, and even the
// client's end of the connection included. It sees the whole cost only if it runs alone, as in make long, because the
// runtime reuses the goroutines of earlier tests.
func TestIdleConsumersAreCheap(t *testing.T) {
	if testing.Short() || raceEnabled {
		t.Skip("measures memory")
	}
	const consumers, limit = 500, 9 << 10
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // each processor holds memory of its own, which would be counted
	h := newHarness(t, testOptions())
	l := h.listen("tcp", "127.0.0.1:0")
	before, goroutines := memoryInUse(), runtime.NumGoroutine()
	conns := make([]net.Conn, consumers)
	for i := range conns {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns[i] = conn
	}
	ok := make([]byte, len(okFrame))
	for _, conn := range conns {
		if _, err := conn.Write([]byte("  V2IDENTIFY\n" + sized(`{"client_id":"c"}`) + "SUB t c\nRDY 1\n")); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if _, err := conn.Read(ok); err != nil {
				t.Fatal(err)
			}
		}
	}
	testkit.Wait(t, "idle consumers", func() bool { return runtime.NumGoroutine() <= goroutines+consumers }) // an idle consumer has one goroutine
	each := (memoryInUse() - before) / consumers
	t.Logf("%d bytes each", each)
	if each > limit {
		t.Errorf("an idle consumer costs %d bytes, want at most %d", each, limit)
	}
}

func memoryInUse() int {
	for range 3 {
		runtime.GC()
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapInuse + m.StackInuse)
}

// TestCloseAnswersReceivedCommands closes the server while a publish waits for its topic.
func TestCloseAnswersReceivedCommands(t *testing.T) {
	h := newHarness(t, testOptions())
	slow := slowBroker{realBroker{h.broker}, make(chan struct{}), make(chan struct{})}
	h.server.broker = slow
	c := h.dial(h.listen("tcp", "127.0.0.1:0"))
	c.Send("PUB t\n", sized("hello"))
	half := h.dial(h.listen("tcp", "127.0.0.1:0"))
	half.Send("PUB t\n", int32Bytes(10), "abc")
	<-slow.asked
	closed := make(chan struct{})
	go func() {
		h.server.Close()
		close(closed)
	}()
	half.expectClosed() // without an error frame, because the client has done nothing wrong
	close(slow.answer)
	c.expect("response OK")
	c.expectClosed()
	<-closed
}

type slowBroker struct {
	realBroker
	asked, answer chan struct{}
}

func (b slowBroker) Topic(name string) (*queue.Topic, error) {
	close(b.asked)
	<-b.answer
	return b.realBroker.Topic(name)
}
