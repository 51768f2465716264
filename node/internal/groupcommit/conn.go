package groupcommit

import "time"

// maxAwaited is the most bytes that a socket is asked to collect.
const maxAwaited = 128 << 10

// Conn decides how long a connection waits for more input before it stores its publishes. Its zero value is ready.
type Conn struct {
	pacer pacer

	// expected is how many publishes the next write waits for.
	expected int

	// size is the mean size of the last write's publishes on the socket, in bytes.
	size int
}

// Input is what a connection has received for one write.
type Input struct {
	// Publishes counts the publishes that the connection has read.
	Publishes int

	// Bytes is their size on the socket.
	Bytes int

	// Unread counts the bytes that are still in the socket.
	Unread int

	// Forwarded is set if some of the publishes went to another node.
	Forwarded bool
}

// Wrote notes the end of a write, before its publishes are answered. It expects the client to send nearly as many
// again, in addition to those that are already in the socket.
func (c *Conn) Wrote(began time.Time, in Input) {
	returning := in.Publishes - in.Publishes/8 // the next ones may be smaller, and the socket can only count bytes
	c.size = max(in.Bytes/in.Publishes, 1)
	c.expected = returning + in.Unread/c.size
	// The pacer waits a multiple of the write's duration. A forwarded write already includes the other node's own wait,
	// so keep the next wait short.
	if in.Forwarded {
		c.pacer.backoff = max(c.pacer.backoff, 1)
	}
	c.pacer.wrote(began, usualMaxWait)
}

// Gather waits, by calling await, for the further publishes that the client is expected to send, so that they share a
// write. It returns how many unread bytes the socket has afterwards, as does await.
func (c *Conn) Gather(in Input, await func(bytes int, limit time.Duration) int) int {
	missing, left := min(c.missing(in), maxAwaited), c.pacer.left()
	if missing <= in.Unread || left == 0 {
		return in.Unread
	}
	unread := await(missing, left)
	if unread < missing {
		c.pacer.timedOut(unread > in.Unread)
	}
	return unread
}

// missing returns for how many more bytes to wait: up to the first byte of the last expected publish. Messages differ
// in size, so what has been read counts by number or by bytes, whichever is more.
func (c *Conn) missing(in Input) int {
	return (c.expected-1)*c.size + 1 - max(in.Publishes*c.size, in.Bytes)
}
