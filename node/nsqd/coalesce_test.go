package nsqd

import (
	"fmt"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// pacedClient sends a command each 10 us, as long as no more than window of them are unanswered.
type pacedClient struct {
	coalescer
	now time.Time
}

const commandSize = 100

// run returns how many commands a read has on average, and which share of the time the client could not send.
func (p *pacedClient) run(window, useful int, d time.Duration) (perRead, stalled float64) {
	const gap = 10 * time.Microsecond
	var reads, commands int
	var idle time.Duration
	for end := p.now.Add(d); p.now.Before(end); reads++ {
		n := p.next(func() time.Time { return p.now }) / commandSize
		switch {
		case n > window:
			n, p.timedOut = window, true
			idle += coalesceTime - time.Duration(n)*gap
			p.now = p.now.Add(coalesceTime - time.Duration(n)*gap)
		case n == 0:
			n = min(1+reads%10/9, window) // now and then the node is late
		}
		p.now = p.now.Add(time.Duration(n) * gap)
		p.useful, p.commands, p.bytes = useful, n, n*commandSize
		commands += n
	}
	return float64(commands) / float64(reads), idle.Seconds() / d.Seconds()
}

func TestCoalescingRarelyStallsClient(t *testing.T) {
	windows := []int{1, 2, 5, 15, 16, 40, 64, 1000}
	for _, before := range windows {
		for _, window := range windows {
			p := &pacedClient{now: time.Unix(1, 0)}
			p.run(before, maxCoalesced, time.Second+coalescePeriod/10)
			if _, stalled := p.run(window, maxCoalesced, time.Second); stalled > 0.01 {
				t.Errorf("a client that sent %d at once and now sends %d waits %.1f %% of its time", before, window, 100*stalled)
			}
		}
	}
}

func TestCoalescingWaitsForHalfOfClientWindow(t *testing.T) {
	for _, c := range []struct {
		window, useful int
		least, most    float64
	}{
		{window: 1, useful: maxCoalesced, least: 1, most: 1},
		{window: 40, useful: maxCoalesced, least: 19, most: 21},
		{window: 1000, useful: maxCoalesced, least: 30, most: maxCoalesced},
		{window: 1000, useful: 20, least: 9, most: 20},
		{window: 1000, useful: 0, least: 1, most: 1.2}, // a consumer is waiting for the messages
	} {
		p := &pacedClient{now: time.Unix(1, 0)}
		if perRead, _ := p.run(c.window, c.useful, time.Second); perRead < c.least || perRead > c.most {
			t.Errorf("%+v: %.1f commands in a read", c, perRead)
		}
	}
}

func TestBatchingClientIsNotCoalesced(t *testing.T) {
	var c coalescer
	for range 3 {
		c.useful, c.commands, c.bytes = maxCoalesced, 64, 64*commandSize
		if n := c.next(time.Now); n != 0 {
			t.Errorf("waits for %d bytes, want 0", n)
		}
	}
}

func TestReaderGetsTheCommandThatEndsAStream(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("connections coalesce only on Linux")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	r := &newConn(New(testOptions(), nil), conn).in
	r.setDeadline(time.Now().Add(time.Minute))
	read := func(want string) {
		t.Helper()
		r.pace = coalescer{useful: maxCoalesced, commands: 2, bytes: 8} // so it waits for 64 NOPs
		if line, err := r.line(); string(line) != want || err != nil {
			t.Fatalf("read %q, %v, want %q", line, err, want)
		}
	}
	fmt.Fprint(client, "NOP\n")
	read("NOP")
	if !r.pace.timedOut {
		t.Error("the reader did not wait for more")
	}
	// The rest of a command that a full wait has cut in two comes after the deadline of that wait.
	long := strings.Repeat("x", 4*maxCoalesced)
	fmt.Fprint(client, long)
	defer time.AfterFunc(5*coalesceTime, func() { fmt.Fprint(client, "y\n") }).Stop()
	read(long + "y")
}

func TestPublishesCoalesceOnlyWhileAllChannelsAreBehind(t *testing.T) {
	h := newHarness(t, testOptions(), func(o *queue.Options) { o.MemQueueSize = 1 << 20 })
	c := unservedConn(t, h)
	c.in.socket = &waiter{coalesces: true}
	publish := func(n int) bool {
		c.in.pace = coalescer{}
		c.commands(t, strings.Repeat("PUB t\n"+sized("x"), n))
		return c.in.pace.useful > 0
	}
	if publish(10) {
		t.Error("publishes wait although a consumer may be waiting for them")
	}
	if !publish(2000) {
		t.Error("publishes do not wait behind thousands of others")
	}
	if publish(1) {
		t.Error("a client that waits for each answer is made to wait")
	}
	if _, err := (realBroker{h.broker}).Channel("t", "new"); err != nil {
		t.Fatal(err)
	}
	if publish(10) {
		t.Error("publishes wait although one of two channels is not behind")
	}
}
