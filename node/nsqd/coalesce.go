package nsqd

import "time"

// coalescer decides when a connection waits for many commands at once.
//
// go-nsq writes each PUB and each FIN to its socket by itself. Being woken for every one of them costs a node several times as much
// as executing it, and the client pays for the wake-up too. So while a client streams commands that nobody is waiting for, the
// kernel is asked to wake the connection only when many have come (SO_RCVLOWAT), or after coalesceTime.
//
// A client stops sending when too many answers are outstanding. The largest read shows how much it sends without answers, and waits are
// for half of that, so that the client never stalls. Once per period a wait is for more, to find out whether that limit has changed.
type coalescer struct {
	useful   int  // commands that can wait without harm, estimated from executing the last ones
	asked    int  // commands that the last read waited for
	commands int  // in the last read
	bytes    int  // of the last read
	ranOut   bool // the last read followed a wait that timed out

	short  int       // commands in the read before the last, if its wait timed out too
	window int       // most commands in one read of this period
	until  time.Time // the end of the period
}

const (
	coalesceTime   = 2 * time.Millisecond
	coalescePeriod = 500 * time.Millisecond // so a client loses less than 1 % of its time to waits that it cannot fill
	mostCoalesced  = 64
	leastCoalesced = 8 // fewer save little, and slow a client down whose answers take a while to reach it
)

// streams reports whether the client sends commands without waiting for the answers to earlier ones.
func (c *coalescer) streams() bool { return c.commands > 1 || c.window > 1 }

// next forgets the last read, and returns how many bytes the next one should wait for, or 0.
func (c *coalescer) next(now func() time.Time) (bytes int) {
	n := 0
	if c.useful >= leastCoalesced && c.commands > 0 && c.streams() {
		n = min(c.allowed(now()), c.useful, mostCoalesced)
	}
	if n < leastCoalesced || c.commands >= 2*max(c.asked, leastCoalesced) { // a client that writes in batches needs no help
		n = 0
	} else {
		bytes = min(n*c.bytes/c.commands, sharedBuffer/2)
	}
	if c.short = 0; c.ranOut {
		c.short = c.commands
	}
	c.useful, c.asked, c.commands, c.ranOut = 0, n, 0, false
	return bytes
}

// allowed returns how many commands the client can be expected to send without an answer.
func (c *coalescer) allowed(now time.Time) int {
	switch {
	case now.After(c.until):
		if c.window = 0; c.streams() {
			c.until = now.Add(coalescePeriod)
			return mostCoalesced
		}
	case c.ranOut && c.commands == c.short: // it has stopped at the same place twice, so it sends less than it used to
		c.window = c.commands
	default:
		c.window = max(c.window, c.commands)
	}
	return c.window / 2
}
