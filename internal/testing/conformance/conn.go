package main

// One client connection of a case. A goroutine (the pump) moves whatever
// arrives into a buffer and notes when it came, so that a slow script does not
// spoil time measurements and silence can be told from slowness.

import (
	"bytes"
	"compress/flate"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/golang/snappy"
)

type conn struct {
	name    string
	raw     net.Conn
	r       io.Reader // top layer
	w       io.Writer
	flush   func() error
	framing string // v2, v1 or raw

	mu      sync.Mutex
	buf     []byte
	taken   int64 // bytes already consumed
	arrived []arrival
	err     error // why reading ended
	endedAt time.Time
	changed chan struct{}

	stopping bool
	stopped  chan struct{}
}

type arrival struct {
	upTo int64 // stream offset after this piece
	at   time.Time
}

func dial(name, addr, framing string) (*conn, error) {
	network := "tcp"
	if len(addr) > 0 && addr[0] == '/' {
		network = "unix"
	}
	raw, err := net.DialTimeout(network, addr, 5*time.Second)
	if err != nil {
		return nil, err
	}
	c := &conn{name: name, raw: raw, r: raw, w: raw, framing: framing, changed: make(chan struct{})}
	c.startPump()
	return c, nil
}

func (c *conn) startPump() {
	c.stopping = false
	c.stopped = make(chan struct{})
	go func(r io.Reader, stopped chan struct{}) {
		defer close(stopped)
		tmp := make([]byte, 65536)
		for {
			n, err := r.Read(tmp)
			c.mu.Lock()
			if n > 0 {
				c.buf = append(c.buf, tmp[:n]...)
				c.arrived = append(c.arrived, arrival{c.taken + int64(len(c.buf)), time.Now()})
			}
			if err != nil {
				if c.stopping && errors.Is(err, os.ErrDeadlineExceeded) {
					c.mu.Unlock()
					return
				}
				c.err = err
				c.endedAt = time.Now()
			}
			close(c.changed)
			c.changed = make(chan struct{})
			c.mu.Unlock()
			if err != nil {
				return
			}
		}
	}(c.r, c.stopped)
}

// stopPump ends the pump and gives back what it had not handed out.
func (c *conn) stopPump() []byte {
	c.mu.Lock()
	c.stopping = true
	c.mu.Unlock()
	c.raw.SetReadDeadline(time.Unix(1, 0))
	<-c.stopped
	c.raw.SetReadDeadline(time.Time{})
	c.mu.Lock()
	defer c.mu.Unlock()
	left := c.buf
	c.buf = nil
	return left
}

// wait blocks until ok (called with the lock held) or the timeout.
func (c *conn) wait(timeout time.Duration, ok func() bool) bool {
	t := time.NewTimer(timeout)
	defer t.Stop()
	for {
		c.mu.Lock()
		if ok() {
			c.mu.Unlock()
			return true
		}
		ch := c.changed
		c.mu.Unlock()
		select {
		case <-ch:
		case <-t.C:
			c.mu.Lock()
			defer c.mu.Unlock()
			return ok()
		}
	}
}

// event is what a read found.
type event struct {
	kind string // frame, bytes, closed, silence, garbage
	typ  int32  // V2 frame type
	data []byte
	at   time.Time
}

// next reads one frame (or, in raw framing, n bytes) or finds the connection
// closed or silent.
func (c *conn) next(timeout time.Duration, n int) event {
	size := func() int { // bytes needed for the next unit; -1 = not known yet
		if c.framing == "raw" {
			return n
		}
		if len(c.buf) < 4 {
			return -1
		}
		s := int(int32(binary.BigEndian.Uint32(c.buf)))
		if s < 0 || s > 64<<20 || (c.framing == "v2" && s < 4) {
			return -2
		}
		return 4 + s
	}
	done := func() bool {
		s := size()
		return s == -2 || (s >= 0 && len(c.buf) >= s) || c.err != nil
	}
	ok := c.wait(timeout, done)
	c.mu.Lock()
	defer c.mu.Unlock()
	s := size()
	switch {
	case s == -2:
		e := event{kind: "garbage", data: c.take(len(c.buf)), at: time.Now()}
		return e
	case s >= 0 && len(c.buf) >= s:
		at := c.timeOf(c.taken + int64(s))
		b := c.take(s)
		switch c.framing {
		case "raw":
			return event{kind: "bytes", data: b, at: at}
		case "v1":
			return event{kind: "frame", data: b[4:], at: at}
		}
		return event{kind: "frame", typ: int32(binary.BigEndian.Uint32(b[4:])), data: b[8:], at: at}
	case c.err != nil:
		if len(c.buf) > 0 {
			return event{kind: "garbage", data: c.take(len(c.buf)), at: c.endedAt}
		}
		return event{kind: "closed", at: c.endedAt}
	case !ok && len(c.buf) > 0:
		return event{kind: "garbage", data: c.take(len(c.buf)), at: time.Now()}
	}
	return event{kind: "silence", at: time.Now()}
}

func (c *conn) take(n int) []byte {
	b := append([]byte(nil), c.buf[:n]...)
	c.buf = c.buf[n:]
	c.taken += int64(n)
	for len(c.arrived) > 1 && c.arrived[0].upTo <= c.taken {
		c.arrived = c.arrived[1:]
	}
	return b
}

func (c *conn) timeOf(offset int64) time.Time {
	for _, a := range c.arrived {
		if a.upTo >= offset {
			return a.at
		}
	}
	return time.Now()
}

// readLine takes bytes up to and including a newline.
func (c *conn) readLine(timeout time.Duration) ([]byte, bool) {
	c.wait(timeout, func() bool { return bytes.IndexByte(c.buf, '\n') >= 0 || c.err != nil })
	c.mu.Lock()
	defer c.mu.Unlock()
	i := bytes.IndexByte(c.buf, '\n')
	if i < 0 {
		return c.take(len(c.buf)), false
	}
	return c.take(i + 1), true
}

// readRest takes everything until the other side closes.
func (c *conn) readRest(timeout time.Duration) ([]byte, bool) {
	ok := c.wait(timeout, func() bool { return c.err != nil })
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.take(len(c.buf)), ok
}

// quiet takes what is there once nothing new came for the given time.
func (c *conn) quiet(d time.Duration) []byte {
	for {
		c.mu.Lock()
		n, end := len(c.buf), c.err != nil
		c.mu.Unlock()
		if end || !c.wait(d, func() bool { return len(c.buf) > n || c.err != nil }) {
			break
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.take(len(c.buf))
}

func (c *conn) send(b []byte) error {
	c.raw.SetWriteDeadline(time.Now().Add(10 * time.Second))
	if _, err := c.w.Write(b); err != nil {
		return err
	}
	if c.flush != nil {
		return c.flush()
	}
	return nil
}

func (c *conn) closeWrite() error {
	if cw, ok := c.raw.(interface{ CloseWrite() error }); ok {
		return cw.CloseWrite()
	}
	return errors.New("cannot half-close")
}

// prefixed is a net.Conn that first returns bytes read too early.
type prefixed struct {
	net.Conn
	left []byte
}

func (p *prefixed) Read(b []byte) (int, error) {
	if len(p.left) > 0 {
		n := copy(b, p.left)
		p.left = p.left[n:]
		return n, nil
	}
	return p.Conn.Read(b)
}

func (c *conn) startTLS(cfg *tls.Config, timeout time.Duration) error {
	left := c.stopPump()
	t := tls.Client(&prefixed{Conn: c.raw, left: left}, cfg)
	c.raw.SetDeadline(time.Now().Add(timeout))
	err := t.Handshake()
	c.raw.SetDeadline(time.Time{})
	if err != nil {
		c.startPump()
		return err
	}
	c.r, c.w = t, t
	c.startPump()
	return nil
}

func (c *conn) startDeflate(level int) error {
	left := c.stopPump()
	fw, err := flate.NewWriter(c.w, level)
	if err != nil {
		return err
	}
	c.r = flate.NewReader(io.MultiReader(bytes.NewReader(left), c.r))
	c.w, c.flush = fw, fw.Flush
	c.startPump()
	return nil
}

func (c *conn) startSnappy() error {
	left := c.stopPump()
	c.r = snappy.NewReader(io.MultiReader(bytes.NewReader(left), c.r))
	w := snappy.NewBufferedWriter(c.w)
	c.w, c.flush = w, w.Flush
	c.startPump()
	return nil
}

func (e event) String() string {
	switch e.kind {
	case "frame":
		return fmt.Sprintf("frame of type %d: %s", e.typ, shorten(e.data))
	case "bytes", "garbage":
		return fmt.Sprintf("%s: %s", map[string]string{"bytes": "bytes", "garbage": "bytes that are no whole frame"}[e.kind], shorten(e.data))
	case "closed":
		return "connection closed"
	}
	return "nothing (silence)"
}
