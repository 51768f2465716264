package simnet

import (
	"container/list"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// window is the number of unread bytes that a stream buffers.
const window = 256 << 10

// conn is one end of a stream.
type conn struct {
	in, out       *half
	local, remote net.Addr
}

// newStream returns both ends of a simulated TCP connection. The network's lock is held.
func newStream(a *Host, aPort int, b *Host, bPort int) (*conn, *conn) {
	ab, ba := newHalf(a, b), newHalf(b, a)
	addrA, addrB := tcpAddr(a, aPort), tcpAddr(b, bPort)
	return &conn{in: ba, out: ab, local: addrA, remote: addrB}, &conn{in: ab, out: ba, local: addrB, remote: addrA}
}

func (c *conn) Read(b []byte) (int, error)  { return c.in.read(b) }
func (c *conn) Write(b []byte) (int, error) { return c.out.write(b) }

// Close sends EOF after the data already written, and stops receiving.
func (c *conn) Close() error {
	c.in.L.Lock()
	defer c.in.L.Unlock()
	c.out.finish()
	c.in.abandon()
	return nil
}

// SendEOF looks like Close to the other end, and goes on receiving. It is not named CloseWrite, which the code under test
// would find and use.
func (c *conn) SendEOF() {
	c.out.L.Lock()
	defer c.out.L.Unlock()
	c.out.finish()
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.in.readBy.set(t, &c.in.waiter) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.out.writeBy.set(t, &c.out.waiter) }

type segment struct {
	data []byte

	// ready is when the segment arrives.
	ready time.Time

	// end is set instead of data in the last segment. The reader gets it as its error.
	end error
}

// half is one direction of a stream.
type half struct {
	waiter
	from, to *Host

	// listed is this half's element of Network.halves.
	listed *list.Element

	readBy, writeBy deadline
	segments        []segment

	// buffered counts the unread bytes. Writers wait while it is at window.
	buffered int

	// ready is when the latest segment arrives. No later one may overtake it.
	ready time.Time

	writeClosed bool

	// closed and broken are the errors that reads and writes return at once, or nil.
	closed error
	broken error
}

func newHalf(from, to *Host) *half {
	h := &half{from: from, to: to}
	h.L = &from.net.mu
	h.listed = from.net.halves.PushBack(h)
	return h
}

func (h *half) write(b []byte) (sent int, err error) {
	h.L.Lock()
	defer h.L.Unlock()
	for {
		switch {
		case h.broken != nil:
			return sent, h.broken
		case h.writeClosed:
			return sent, net.ErrClosed
		case h.writeBy.passed():
			return sent, os.ErrDeadlineExceeded
		}
		if n := min(len(b)-sent, window-h.buffered); n > 0 {
			h.append(segment{data: append([]byte(nil), b[sent:sent+n]...)})
			sent += n
			h.from.traffic.StreamBytes += uint64(n)
		}
		if sent == len(b) {
			return sent, nil
		}
		h.Wait()
	}
}

func (h *half) read(b []byte) (int, error) {
	h.L.Lock()
	defer h.L.Unlock()
	for {
		switch {
		case h.closed != nil:
			return 0, h.closed
		case h.readBy.passed():
			return 0, os.ErrDeadlineExceeded
		case len(b) == 0:
			return 0, nil
		case len(h.segments) > 0 && !h.segments[0].ready.After(time.Now()) && !h.from.net.blocked(h.from, h.to):
			return h.take(b)
		}
		h.Wait()
	}
}

// From here on the network's lock is held.

// append queues a segment behind the others, and wakes the reader when it has arrived.
func (h *half) append(s segment) {
	s.ready = time.Now().Add(h.from.net.streamDelay(h.from, h.to))
	if s.ready.Before(h.ready) {
		s.ready = h.ready
	}
	if rate := h.from.net.rate; rate > 0 {
		s.ready = s.ready.Add(time.Duration(len(s.data)) * time.Second / time.Duration(rate))
	}
	h.ready = s.ready
	h.buffered += len(s.data)
	h.segments = append(h.segments, s)
	time.AfterFunc(time.Until(s.ready), h.wake)
}

func (h *half) take(b []byte) (int, error) {
	s := &h.segments[0]
	if s.end != nil {
		return 0, s.end
	}
	n := copy(b, s.data)
	s.data = s.data[n:]
	h.buffered -= n
	if len(s.data) == 0 {
		h.segments = h.segments[1:]
	}
	h.Broadcast()
	return n, nil
}

// finish is the writer's close.
func (h *half) finish() {
	if !h.writeClosed {
		h.writeClosed = true
		h.append(segment{end: io.EOF})
	}
}

// abandon is the reader's close: its reads fail, and so do further writes, unless the reader's host is down.
func (h *half) abandon() {
	h.closed = net.ErrClosed
	if h.broken == nil && !h.to.dead {
		h.broken = syscall.EPIPE
	}
	h.Broadcast()
	h.from.net.halves.Remove(h.listed)
}

// reset ends the direction because one of its hosts has crashed: that host's side at once, the other side when the reset arrives.
func (h *half) reset(crashed *Host) {
	if crashed == h.to {
		h.closed = net.ErrClosed
		if !h.from.net.blocked(h.from, h.to) {
			h.broken = syscall.ECONNRESET
		}
		return
	}
	h.writeClosed, h.segments, h.ready = true, nil, time.Time{}
	h.append(segment{end: syscall.ECONNRESET})
}
