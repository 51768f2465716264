package transfer

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A frame has a length, numberMark, a number and a body. Its answer has the same form and number, so answers may come
// in any order.
const (
	lengthSize = 4
	numberMark = 4
	numberSize = 1 + 8

	// maxFrame is enough bytes for the largest publish of a durable topic. A receiver adds the size of
	// the largest message.
	maxFrame = 256 << 20

	// window limits the bytes of a stream's unanswered frames. A single request may exceed it.
	window = 1 << 20

	readBuffer = 32 << 10
)

// cost returns what a frame counts towards a connection's limit of unanswered bytes. 1 kB is added for its goroutine.
func cost(body []byte) int64 { return int64(len(body)) + 1<<10 }

// appendFrame appends a length-prefixed frame. number pairs a request with its answer.
func appendFrame(b []byte, number uint64, body []byte) []byte {
	b = append(binary.BigEndian.AppendUint32(b, uint32(numberSize+len(body))), numberMark)
	return append(binary.BigEndian.AppendUint64(b, number), body...)
}

// readFrame reads a length-prefixed frame. number pairs a request with its answer.
func readFrame(r io.Reader, limit int64) (number uint64, body []byte, err error) {
	var head [lengthSize]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	n := int64(binary.BigEndian.Uint32(head[:]))
	if n > limit {
		return 0, nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d", n, limit)
	}
	body = make([]byte, min(n, window)) // a length alone must not cost much memory
	if _, err = io.ReadFull(r, body); err == nil && n > window {
		all := bytes.NewBuffer(body)
		_, err = io.CopyN(all, r, n-window)
		body = all.Bytes()
	}
	if err != nil {
		return 0, nil, err
	}
	if len(body) < numberSize || body[0] != numberMark {
		return 0, nil, errors.New("frame has no number")
	}
	return binary.BigEndian.Uint64(body[1:]), body[numberSize:], nil
}

// outbox sends the frames of one moment in one write. Senders never wait for the connection.
type outbox struct {
	conn net.Conn

	mu sync.Mutex

	// frames holds the encoded frames for the next write, or nil if none waits.
	frames *[]byte

	// flushing is set while a goroutine runs flush, so that only one writes.
	flushing bool
}

var writeBuffers = sync.Pool{New: func() any { return new([]byte) }}

// recycle returns a buffer to writeBuffers, unless it is large.
func recycle(b *[]byte) {
	if *b = (*b)[:0]; cap(*b) <= window {
		writeBuffers.Put(b)
	}
}

// send queues frames with consecutive numbers, without waiting for the connection. Frames that are queued together share one write.
func (o *outbox) send(first uint64, bodies ...[]byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.frames == nil {
		o.frames = writeBuffers.Get().(*[]byte)
	}
	for i, body := range bodies {
		*o.frames = appendFrame(*o.frames, first+uint64(i), body)
	}
	if !o.flushing {
		o.flushing = true
		go o.flush()
	}
}

// flush writes the queued frames until there are none.
func (o *outbox) flush() {
	for {
		runtime.Gosched() // the senders of other topics can now add their frames to this write
		o.mu.Lock()
		b := o.frames
		o.frames, o.flushing = nil, b != nil
		o.mu.Unlock()
		if b == nil {
			return
		}
		if _, err := o.conn.Write(*b); err != nil {
			_ = o.conn.Close() // the reader reports it
		}
		recycle(b)
	}
}

// frameHandler begins to execute a frame as a part of a group, without blocking. It has called reply when the group's Wait returns.
type frameHandler func(g *queue.PutGroup, frame []byte, reply func(answer []byte))

// inOwnGoroutine returns a handler that gives each frame a goroutine.
func inOwnGoroutine(answer func(frame []byte) []byte) frameHandler {
	return func(g *queue.PutGroup, frame []byte, reply func([]byte)) {
		g.Go(func() { reply(answer(frame)) })
	}
}

// answerFrames serves a stream until it ends. The frames that arrive together form a group, so that they share a write.
// Groups run at the same time and each frame is answered when it is done, so no topic waits for another. Order is up to
// the sender, which awaits one answer before it sends what must follow.
func answerFrames(conn net.Conn, limit int64, handle frameHandler) {
	var groups sync.WaitGroup
	defer groups.Wait()
	var load atomic.Int64
	in, out := bufio.NewReaderSize(conn, readBuffer), outbox{conn: conn}
	g := new(queue.PutGroup)
	for {
		number, body, err := readFrame(in, limit)
		if err != nil {
			g.Wait()
			return
		}
		size := cost(body)
		full := load.Add(size) > window
		handle(g, body, func(answer []byte) {
			load.Add(-size)
			out.send(number, answer)
		})
		if full || !hasFrame(in) { // a group holds locks, so it must not wait for the network
			groups.Go(g.Wait)
			g = new(queue.PutGroup)
		}
		if full {
			groups.Wait()
		}
	}
}

// hasFrame reports whether a whole frame can be read without waiting.
func hasFrame(in *bufio.Reader) bool {
	if in.Buffered() < lengthSize {
		return false
	}
	length, _ := in.Peek(lengthSize) // those bytes are buffered
	return int64(binary.BigEndian.Uint32(length)) <= int64(in.Buffered()-lengthSize)
}
