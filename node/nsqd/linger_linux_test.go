package nsqd

import (
	"crypto/rand"
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// gatedWrites reports the bodies of each write, and ends none before its gate is open.
type gatedWrites struct {
	realBroker
	writes chan []string
	gate   chan struct{}
}

func (b *gatedWrites) Publish(_ *queue.Topic, batch []message.Message) error {
	var bodies []string
	for _, m := range batch {
		bodies = append(bodies, m.Body)
	}
	b.writes <- bodies
	<-b.gate
	return nil
}

// duringAWrite calls send while a client's first publish is being written. It returns the client, which has that answer, and the later writes.
// It uses a Unix socket, where all that was sent has arrived.
func duringAWrite(t *testing.T, layers string, send func(*harness, *client)) (*client, chan []string) {
	t.Helper()
	rules := policy.NewRules([]policy.Rule{{Pattern: "*", Policy: policy.Policy{"durability": "fsync"}}})
	h := newHarness(t, tlsOptions(t), func(o *queue.Options) {
		o.Policy = func(topic string) *policy.Limits { return new(rules.For(topic)) }
	})
	broker := &gatedWrites{realBroker{h.broker}, make(chan []string, 1000), make(chan struct{})}
	h.server.broker = broker
	c := h.dial(h.listen("unix", "@"+rand.Text()))
	c.upgrade(layers)
	c.Send("PUB t\n" + sized("first"))
	<-broker.writes
	send(h, c)
	close(broker.gate)
	c.expect("response OK")
	t.Cleanup(func() { testkit.Wait(t, "no input is held", func() bool { return h.server.lingering.Load() == 0 }) })
	return c, broker.writes
}

func TestAllThatCameDuringAWriteSharesTheNext(t *testing.T) {
	for _, layers := range allLayers {
		t.Run(layers, func(t *testing.T) {
			var want []string
			c, writes := duringAWrite(t, layers, func(_ *harness, c *client) {
				for _, letter := range []string{"a", "b", "c"} {
					medium, long := strings.Repeat(letter, ownBuffer/2), strings.Repeat(letter, ownBuffer+1)
					c.Send("PUB t\n" + sized(medium))
					c.Send("MPUB t\n" + mpubBody(letter, long, medium))
					want = append(want, medium, letter, long, medium)
				}
				c.Send("MPUB t\n" + strings.TrimSuffix(mpubBody("not", "whole"), "ole")) // which must not hold the answers back
			})
			c.expect(slices.Repeat([]string{"response OK"}, 6)...)
			if got := <-writes; !slices.Equal(got, want) {
				t.Fatalf("the write has %d messages, want the %d that were sent", len(got), len(want))
			}
			c.Send("ole")
			c.expect("response OK")
			if got := <-writes; !slices.Equal(got, []string{"not", "whole"}) {
				t.Errorf("the last write has %q", got)
			}
		})
	}
}

func TestHeldPublishesAreAnsweredAfterTheEndOfInput(t *testing.T) {
	for _, layers := range []string{"", "tls"} {
		c, _ := duringAWrite(t, layers, func(_ *harness, c *client) {
			c.Send("PUB t\n" + sized("last"))
			if secured, is := c.Out.(*tls.Conn); is {
				secured.CloseWrite()
			} else {
				c.Conn.(*net.UnixConn).CloseWrite()
			}
		})
		c.expect("response OK")
	}
}

func TestHeldInputIsBounded(t *testing.T) {
	const size, count = 10_000, 3 * maxLingering / 10_000
	for _, byOthers := range []int64{0, maxLingeringInNode} {
		var server *Server
		c, writes := duringAWrite(t, "deflate", func(h *harness, c *client) {
			server = h.server
			server.lingering.Add(byOthers)
			c.Send(strings.Repeat("PUB t\n"+sized(strings.Repeat("x", size)), count)) // a few kilobytes on the socket
		})
		c.expect(slices.Repeat([]string{"response OK"}, count)...)
		server.lingering.Add(-byOthers)
		limit := min(maxLingering, maxLingeringInNode-int(byOthers)) + 2*ownBuffer
		if got := size * len(<-writes); got > limit {
			t.Errorf("a write has %d bytes while others hold %d", got, byOthers)
		}
	}
}

func TestSmallPublishesShareAWriteInABusyNode(t *testing.T) {
	const count = 10
	for _, layers := range allLayers {
		var server *Server
		c, writes := duringAWrite(t, layers, func(h *harness, c *client) {
			server = h.server
			server.lingering.Add(maxLingeringInNode)
			for range count {
				c.Send("PUB t\n" + sized("x"))
			}
		})
		c.expect(slices.Repeat([]string{"response OK"}, count)...)
		server.lingering.Add(-maxLingeringInNode)
		if got := len(<-writes); got != count {
			t.Errorf("%q: a write has %d of %d messages", layers, got, count)
		}
	}
}

func TestAnUploadDoesNotWaitForTheHeldOneBeforeIt(t *testing.T) {
	c, _ := duringAWrite(t, "snappy", func(h *harness, c *client) { // compressed, they fit into the socket
		h.useUpAllowance().End()
		c.Send(strings.Repeat("PUB t\n"+sized(strings.Repeat("x", 100_000)), 3))
	})
	c.expect("response OK", "response OK", "response OK")
}
