package nsqd

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const budgetRuns = 200

// unservedConn returns a connection without a goroutine, subscribed to t/c, whose output is discarded.
func unservedConn(t testing.TB, h *harness) *conn {
	t.Helper()
	_, theirs := net.Pipe()
	c := newConn(h.server, theirs)
	c.in.buf = &buffer{make([]byte, sharedBuffer)}
	c.out.dst = io.Discard
	c.work = new(work)
	c.consumer.refuse = c.refuseResponse
	ch, err := realBroker{h.broker}.Channel("t", "c")
	if err != nil {
		t.Fatal(err)
	}
	if c.consumer.sub, err = ch.Subscribe(nopConsumer{}, queue.Terms{}); err != nil {
		t.Fatal(err)
	}
	c.consumer.sub.SetReady(1 << 30)
	c.state.Store(stateSubscribed)
	return c
}

// commands executes the commands in text, as if they had arrived in one piece.
func (c *conn) commands(t testing.TB, text string) {
	c.in.unread = c.in.buf.b[:copy(c.in.buf.b, text)]
	for len(c.in.unread) > 0 {
		line, err := c.in.line()
		if err == nil {
			err = c.handleCommand(line)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := c.flush(); err != nil {
		t.Fatal(err)
	}
}

// TestAllocations checks the allocation budgets of the paths that every message takes, including the queue's share.
func TestAllocations(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector allocates")
	}
	const batch, runs = 100, budgetRuns
	h := newHarness(t, testOptions(), func(o *queue.Options) { o.MemQueueSize = 1 << 20 })
	c := unservedConn(t, h)
	body := strings.Repeat("b", 100)
	bodies := make([]string, batch)
	for i := range bodies {
		bodies[i] = body
	}
	pubs := strings.Repeat("PUB t\n"+sized(body), batch)
	c.commands(t, pubs)
	t.Run("publishing a batch allocates its slab, and room to wait in for 64 messages at a time", func(t *testing.T) {
		const most = 1 + (batch+63)/64 // chunks, which are used again once messages leave
		wantAllocs(t, most, func() { c.commands(t, pubs) })
		mpub := "MPUB t\n" + mpubBody(bodies...)
		wantAllocs(t, most, func() { c.commands(t, mpub) })
	})
	t.Run("delivering allocates nothing", func(t *testing.T) {
		for range (runs + 2) * deliveryMessages / batch {
			c.commands(t, pubs)
		}
		p := deliveryBuffers.Get().(*deliveryBuffer)
		wantAllocs(t, 0, func() {
			if !c.consumer.deliverBatch(p) {
				t.Fatal("nothing to deliver")
			}
		})
	})
	t.Run("finishing allocates nothing", func(t *testing.T) {
		var fins []string
		into := make([]message.Message, 0, batch)
		for range runs + 2 {
			c.commands(t, pubs)
			var text strings.Builder
			for _, m := range c.consumer.sub.Take(into) {
				text.WriteString("FIN " + m.ID.String() + "\n")
			}
			fins = append(fins, text.String())
		}
		wantAllocs(t, 0, func() {
			c.commands(t, fins[0])
			fins = fins[1:]
		})
		if s := c.consumer.sub.Stats(); s.FinishCount < runs*batch {
			t.Errorf("only %d were finished", s.FinishCount)
		}
	})
}

func wantAllocs(t *testing.T, budget float64, f func()) {
	t.Helper()
	if got := testing.AllocsPerRun(budgetRuns, f); got > budget {
		t.Errorf("%v allocations, want at most %v", got, budget)
	}
}
