package nsqd

import (
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// expectAt expects frames at a time after start.
func (c *client) expectAt(start time.Time, after time.Duration, frames ...string) {
	c.t.Helper()
	c.expect(frames...)
	if got := time.Since(start); got != after {
		c.t.Fatalf("%v came after %v, want %v", frames, got, after)
	}
}

// expectClosedAt expects the end of the connection at a time after start, or a little later.
func (c *client) expectClosedAt(start time.Time, after, slack time.Duration) {
	c.t.Helper()
	c.expectClosed()
	if got := time.Since(start); got < after || got > after+slack {
		c.t.Fatalf("ended after %v, want %v", got, after)
	}
}

func TestHeartbeatTimes(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		c := h.open()
		start := time.Now()
		c.expectAt(start, 30*time.Second, "response _heartbeat_")
		time.Sleep(time.Second)
		c.Send("NOP\n")
		c.expectAt(start, 60*time.Second, "response _heartbeat_")
		c.expectAt(start, 90*time.Second, "response _heartbeat_")
		c.expectClosedAt(start, 91*time.Second, time.Second)
	})
}

func TestHeartbeatUsesNegotiatedInterval(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		c := h.open()
		time.Sleep(5 * time.Second)
		start := time.Now()
		c.identify(`{"heartbeat_interval":1000}`)
		c.expectAt(start, 1*time.Second, "response _heartbeat_")
		time.Sleep(500 * time.Millisecond)
		c.Send("PUB t\n", sized("any command counts"))
		c.expect("response OK")
		c.expectAt(start, 2*time.Second, "response _heartbeat_")
		c.expectAt(start, 3*time.Second, "response _heartbeat_")
		c.expectClosedAt(start, 3500*time.Millisecond, 20*time.Millisecond)
	})
}

// TestEveryCommandRenewsTimeout sends commands so often that the deadline is not renewed for each.
func TestEveryCommandRenewsTimeout(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		c := h.open()
		c.identify(`{"heartbeat_interval":1000}`)
		for range 990 {
			c.Send("NOP\n")
			time.Sleep(7 * time.Millisecond)
		}
		last := time.Now().Add(-7 * time.Millisecond)
		for range 8 {
			c.expect("response _heartbeat_")
		}
		c.expectClosedAt(last, 2*time.Second, 20*time.Millisecond)
	})
}

func TestLastIdentifyWins(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		c := h.open()
		c.identify(`{"heartbeat_interval":1000,"msg_timeout":1000}`)
		start := time.Now()
		c.identify(`{"heartbeat_interval":10000,"msg_timeout":2000}`)
		c.Send("PUB t\n", sized("x"), "SUB t c\nRDY 1\n")
		c.expect("response OK", "response OK")
		c.expectAt(start, 0, "message #1 x")
		c.expectAt(start, 2*time.Second, "message #2 x")
		for n := 4; n < 10; n += 2 {
			c.expectAt(start, time.Duration(n)*time.Second, "message #"+string(rune('1'+n/2))+" x")
		}
	})
}

func TestNoHeartbeats(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		c := h.open()
		c.identify(`{"heartbeat_interval":-1}`)
		time.Sleep(time.Hour)
		c.Send("PUB t\n", sized("x"))
		c.expect("response OK")
		c.identify(`{"heartbeat_interval":1000}`)
		c.expectAt(time.Now(), time.Second, "response _heartbeat_")
		c.identify(`{"heartbeat_interval":-1}`)
		time.Sleep(time.Hour)
		c.Send("PUB t\n", sized("x"))
		c.expect("response OK")
	})
}

func TestSilenceWithinABody(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		c := h.open()
		c.identify(`{"heartbeat_interval":1000}`)
		start := time.Now()
		c.Send("PUB t\n", int32Bytes(10), "abc")
		c.expectAt(start, 1*time.Second, "response _heartbeat_")
		c.Send("def") // a body that trickles in doesn't renew the deadline
		c.expectAt(start, 2*time.Second, "response _heartbeat_")
		c.expect("error E_BAD_MESSAGE PUB failed to read message body")
		c.expectClosedAt(start, 2*time.Second, 20*time.Millisecond)
	})
}

func TestMagicHasADeadline(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		start := time.Now()
		c := newClient(t, h.pipe())
		c.Send("  V")
		c.expectClosedAt(start, time.Minute, 0)
	})
}

// TestDeadConsumerLosesItsConnection runs in real time: a heartbeat that waits for the blocked write would stop a bubble's.
func TestDeadConsumerLosesItsConnection(t *testing.T) {
	h := newHarness(t, testOptions())
	c := h.dial(h.listen("tcp", "127.0.0.1:0"))
	c.identify(`{"heartbeat_interval":1000}`)
	c.Send("SUB t c\nRDY 2500\n")
	c.expect("response OK")
	big := strings.Repeat("x", 1<<20)
	start := time.Now()
	for range 32 { // more than two sockets hold
		if err := h.broker.FindTopic("t").Put([]message.Message{{Body: big}}); err != nil {
			t.Fatal(err)
		}
	}
	for i := 0; time.Since(start) < 900*time.Millisecond; i++ {
		c.Send("NOP\n")
		time.Sleep(10 * time.Millisecond)
	}
	testkit.Wait(t, "no clients", func() bool { return len(h.server.Clients()) == 0 })
	if got := time.Since(start); got < time.Second {
		t.Errorf("a write that nobody reads ended after %v, want one interval", got)
	}
}

func TestSlowBodyTimesOut(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		c := newClient(t, h.pipe())
		start := time.Now()
		c.Send("  V2PUB t\n", int32Bytes(1000)) // at once, so that nobody waits for a command
		go func() {
			for range 59 {
				time.Sleep(time.Second)
				c.Send("x")
			}
		}()
		c.expectAt(start, 30*time.Second, "response _heartbeat_")
		c.expectAt(start, 60*time.Second, "response _heartbeat_")
		c.expect("error E_BAD_MESSAGE PUB failed to read message body")
		c.expectClosedAt(start, 60*time.Second, time.Second)
	})
}

// TestClientThatIsAlwaysMidCommandDoesNotTimeOut has each packet end in the middle of a body, so that the next command is always there.
func TestClientThatIsAlwaysMidCommandDoesNotTimeOut(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		c := h.open()
		c.identify(`{"heartbeat_interval":1000}`)
		c.Send("PUB t\n", int32Bytes(2), "a")
		for range 50 {
			time.Sleep(100 * time.Millisecond)
			c.Send("bPUB t\n", int32Bytes(2), "a")
		}
		for range 50 + 5 { // there are heartbeats, too
			if kind, data, err := c.Frame(); err != nil {
				t.Fatalf("got %s, %v, want an answer", show(kind, data), err)
			}
		}
	})
}
