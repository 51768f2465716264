package nsqd

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A frame is its size, its type and its data. The size counts type and data.
const (
	frameResponse = 0
	frameError    = 1
	frameMessage  = 2

	typeSize = 4
	// messageOverhead is what a message costs on the wire besides its body.
	messageOverhead = 4 + typeSize + message.HeaderSize
)

var (
	okFrame        = appendFrame(nil, frameResponse, "OK")
	heartbeatFrame = appendFrame(nil, frameResponse, "_heartbeat_")
	closeWaitFrame = appendFrame(nil, frameResponse, "CLOSE_WAIT")
)

func appendFrame[T string | []byte](b []byte, kind uint32, data T) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(typeSize+len(data)))
	b = binary.BigEndian.AppendUint32(b, kind)
	return append(b, data...)
}

// writer sends frames: answers, messages and heartbeats. Each has a goroutine of its own, and the lock keeps their frames whole.
type writer struct {
	// The lock guards all fields but conn. A consumer holds it while it takes messages, which may
	// wait for a journal.
	sleep.Mutex

	conn net.Conn

	// dst is where frames are written: conn, or TLS or a compressor on top of it.
	dst io.Writer

	// flush sends what dst has buffered, through all layers. It is nil on a plain connection.
	flush func() error

	// closed is set after a failed write or the final error. Nothing more is sent then.
	closed bool

	// interval is the time between heartbeats, and also the write timeout. 0 turns both off.
	interval time.Duration

	heartbeat *time.Timer

	// renewed is when the write deadline was last set. Zero makes the next write set it.
	renewed time.Time
}

// write writes frames or parts of one, and sends all buffered output if flush is set. w is locked. A client that does not read its output
// within one heartbeat interval is disconnected.
func (w *writer) write(b []byte, flush bool) error {
	if w.closed {
		return errClosed
	}
	if w.interval > 0 {
		slack := w.interval / 64 // a slightly later deadline saves renewing it for every write
		if now := time.Now(); now.Sub(w.renewed) >= slack {
			w.renewed = now
			w.conn.SetWriteDeadline(now.Add(w.interval + slack))
		}
	}
	_, err := w.dst.Write(b)
	if err == nil && flush && w.flush != nil {
		err = w.flush()
	}
	if err != nil {
		w.closed = true
		w.conn.Close()
	}
	return err
}

// setHeartbeat sends a heartbeat every interval from now on, whether there is traffic or not. With 0
// there are no heartbeats and no write deadlines. Heartbeats are a timer and not a goroutine, so
// that a quiet connection does not pay for a stack.
func (w *writer) setHeartbeat(interval time.Duration) {
	w.Lock()
	defer w.Unlock()
	if w.heartbeat != nil {
		w.heartbeat.Stop()
	}
	w.interval, w.renewed = interval, time.Time{}
	w.conn.SetWriteDeadline(time.Time{})
	if interval <= 0 {
		return
	}
	w.heartbeat = time.AfterFunc(interval, func() {
		w.Lock()
		defer w.Unlock()
		if w.interval > 0 && w.write(heartbeatFrame, true) == nil {
			w.heartbeat.Reset(w.interval)
		}
	})
}

// addLayer sends all further output through a layer on top of the connection. flush passes on the layer's buffered output.
func (w *writer) addLayer(layer io.Writer, flush func() error) {
	below := w.flush
	w.dst, w.flush = layer, func() error {
		if err := flush(); err != nil || below == nil {
			return err
		}
		return below()
	}
}

// writeBuffer collects the many pieces that TLS and compressions write, so that each flush is one write. Some clients cannot read
// frames in pieces.
type writeBuffer struct {
	// mu guards buf. The writer's lock is not enough, because TLS also writes while it reads.
	mu sync.Mutex

	// buf grows with the output, so a client that only gets answers costs little.
	buf []byte

	dst io.Writer
}

// maxWriteBuffer has room for one batch of messages, and for what TLS or compression adds to it.
const maxWriteBuffer = deliveryBytes + deliveryBytes/8

func newWriteBuffer(dst io.Writer) *writeBuffer { return &writeBuffer{dst: dst} }

func (g *writeBuffer) Write(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.buf)+len(b) > maxWriteBuffer {
		if err := g.send(); err != nil {
			return 0, err
		}
	}
	g.buf = append(g.buf, b...)
	return len(b), nil
}

func (g *writeBuffer) Flush() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.send()
}

// send empties the buffer. g.mu is held.
func (g *writeBuffer) send() (err error) {
	if len(g.buf) > 0 {
		_, err = g.dst.Write(g.buf)
		g.buf = g.buf[:0]
	}
	return err
}
