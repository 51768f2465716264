package nsqd

import "github.com/nsqmesh/nsqmesh/node/internal/groupcommit"

// Publishes that wait for a disk or for another node linger for as long as more input is there, so that all which a client has sent
// during one write share the next. The socket decides that, below TLS and compression: those hand out one command at a time.

const (
	// maxLingering is how many bytes of one connection's input may wait for a shared write. So many
	// fill an entry of a journal; a lower limit needs more writes.
	maxLingering = 1 << 20

	// maxLingeringInNode bounds the memory for such input of all connections. Beyond it, each stores
	// what one read has brought, and so needs more writes.
	maxLingeringInNode = 8 << 20
)

// beforeRefill saves the pending commands before the read buffer is overwritten. It executes them or, if they may wait
// for more to share a write, copies their bodies. bytes were read since the last call.
func (c *conn) beforeRefill(bytes int) error {
	w := c.work
	if w == nil || !c.mayLinger(bytes) {
		return c.flush()
	}
	w.lingering += bytes
	c.server.lingering.Add(int64(bytes))
	w.copyBodies()
	return nil
}

// mayLinger reports whether executing the pending commands may be put off for another read, so that more of them share
// a write. That is limited by memory; bytes is the input since the last call.
func (c *conn) mayLinger(bytes int) bool {
	w := c.work
	gathering := w.kind != other
	// TLS and compression yield input in small pieces, so gather as much as one read of a plain connection would bring.
	if c.in.layered && gathering && w.lingering+bytes < ownBuffer {
		return true
	}
	return w.isDurable() && w.lingering+bytes < maxLingering && len(w.commands) < maxPooledMessages && c.server.lingering.Load() < maxLingeringInNode
}

// endLinger takes the connection's pending input off the node's count of bytes that wait for a shared write.
func (c *conn) endLinger() {
	if w := c.work; w != nil && w.lingering > 0 {
		c.server.lingering.Add(-int64(w.lingering))
		w.lingering = 0
	}
}

// beforeRead executes and answers the pending commands before a read that may block, unless more input arrives that may
// join their batch. Between two commands it also gives up their buffers, so that an idle connection holds none.
func (c *conn) beforeRead() error {
	w := c.work
	if w == nil || (w.kind != other && c.moreArrives()) {
		return nil
	}
	if err := c.flush(); err != nil {
		return err
	}
	if !c.inCommand {
		c.work = nil
		w.recycle()
	}
	return nil
}

// moreArrives reports whether the socket has input. If durable publishes are pending and more are expected, it waits
// briefly, so that they can share a write.
func (c *conn) moreArrives() bool {
	socket := c.in.socket
	if socket == nil {
		return false
	}
	if !c.work.isDurable() || !socket.coalesces {
		return socket.arrived() > 0
	}
	return c.groupCommit.Gather(c.gatheredInput(), c.in.await) > 0
}

// gatheredInput describes the pending publishes and unread input, by which a group commit decides how long to wait.
func (c *conn) gatheredInput() groupcommit.Input {
	in := groupcommit.Input{Publishes: len(c.work.commands), Bytes: c.in.received}
	if c.in.socket != nil {
		in.Unread = c.in.socket.arrived()
	}
	return in
}
