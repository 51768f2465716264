package client

import (
	"bufio"
	"net"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// An idle consumer costs at most 16 KB: one goroutine, a small buffer and no timer but the deadline for heartbeats.
func TestIdleConsumersAreSmall(t *testing.T) {
	const n = 300
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { // keeps only the socket of each connection
		var conns []net.Conn
		x := &scriptConn{in: bufio.NewReader(nil), script: new(script)}
		for {
			if x.Conn, err = l.Accept(); err != nil {
				break
			}
			conns = append(conns, x.Conn)
			x.in.Reset(x.Conn)
			_, _ = x.in.Discard(len(nsq.MagicV2))
			x.expect("IDENTIFY")
			x.body()
			x.send(nsq.FrameTypeResponse, usualIdentity)
			x.expect("RDY")
			x.message(1, 1, "x") // a consumer that has worked is larger
			x.expect("FIN")
		}
		for _, c := range conns {
			c.Close()
		}
	}()
	var handled atomic.Int32
	h := nsq.HandlerFunc(func(*nsq.Message) error { handled.Add(1); return nil })
	memory := func() int64 { // signed: it may fall, when something of an earlier test is freed
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc + m.StackInuse)
	}
	before, goroutines := memory(), runtime.NumGoroutine()
	for range n {
		c := newConsumer(t, h, 10)
		if err := c.ConnectToNSQD(l.Addr().String()); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Wait(t, "all messages", func() bool { return handled.Load() == n })
	testkit.Wait(t, "handlers to end", func() bool { return runtime.NumGoroutine() <= goroutines+n })
	defer l.Close()
	each := (memory() - before) / n
	t.Logf("%d bytes and %.1f goroutines", each, float64(runtime.NumGoroutine()-goroutines)/n)
	most := int64(16 << 10)
	if raceEnabled {
		most += 4 << 10 // the race detector needs larger stacks
	}
	if each > most {
		t.Errorf("got %d bytes per idle consumer, want at most %d", each, most)
	}
}
