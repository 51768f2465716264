package relay

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	// writeTimeout ends a stream whose other end does not read. A shorter one would break slow links,
	// and a longer one blocks senders of messages for longer.
	writeTimeout = 10 * time.Second

	// readBuffer lets small frames share a read. Most of a larger frame is read straight into its
	// place, so a larger buffer would add copying.
	readBuffer = 16 << 10

	// keptBuffer is the largest write buffer that is reused. It must hold a full pull, and each
	// stream may keep two.
	keptBuffer = 2 << 20
)

// stream is a connection to another node. Sending never blocks, and the frames of one moment share a write.
//
// Each write wakes a sleeping process at the other end, which costs as much as relaying a hundred messages. So frames that are not urgent
// are sent with the next urgent one.
type stream struct {
	conn net.Conn

	// linger is how long a frame that is not urgent waits for one that is.
	linger time.Duration

	// wake makes writeLoop flush.
	wake chan struct{}

	// writing is held while frames are written, which keeps their order. It guards spare, and is
	// taken before mu.
	writing sleep.Mutex

	// spare is the buffer of the last write. A flush swaps it with buf, so that senders go on
	// meanwhile.
	spare []byte

	// mu guards the fields below.
	mu sync.Mutex

	// buf has the frames that are not written yet.
	buf []byte

	// lingering is set while the timer of sendLater runs, which will flush.
	lingering bool

	closed bool
}

func newStream(conn net.Conn, linger time.Duration) *stream {
	return &stream{conn: conn, linger: linger, wake: make(chan struct{}, 1)}
}

// send queues a frame whose content write appends, and wakes writeLoop to flush it. It does not
// wait for the network.
func (s *stream) send(kind byte, write func([]byte) []byte) {
	s.add(kind, write)
	sleep.Signal(s.wake)
}

// sendLater sends a frame with the next one, or when s.linger has passed.
func (s *stream) sendLater(kind byte, write func([]byte) []byte) {
	s.add(kind, write)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lingering {
		return
	}
	s.lingering = true
	time.AfterFunc(s.linger, func() {
		s.mu.Lock()
		s.lingering = false
		s.mu.Unlock()
		s.flush()
	})
}

// add appends a frame, which the next flush sends.
func (s *stream) add(kind byte, write func([]byte) []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buf = append(s.buf, kind, 0, 0, 0, 0) // the length is filled in below
	start := len(s.buf)
	s.buf = write(s.buf)
	binary.LittleEndian.PutUint32(s.buf[start-4:], uint32(len(s.buf)-start))
}

// writeLoop flushes on behalf of callers that must not block, until the stream is closed.
func (s *stream) writeLoop() {
	for range s.wake {
		runtime.Gosched() // it would run right after the first sender, and write the frames of many channels one by one
		if !s.flush() {
			return
		}
	}
}

// flush writes all queued frames, and returns false if close was called before. A failed write
// closes the connection, which ends the reader, but does not change the result.
func (s *stream) flush() bool {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.mu.Lock()
	b, open := s.buf, !s.closed
	s.buf = s.spare[:0]
	s.mu.Unlock()
	if open && len(b) > 0 {
		_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := s.conn.Write(b); err != nil {
			_ = s.conn.Close() // this ends the reader, which closes the stream
		}
	}
	if s.spare = b; cap(b) > keptBuffer {
		s.spare = nil
	}
	return open
}

// makeRoom writes the waiting frames if they are large. A sender of messages calls it first. Otherwise the buffer would hold a second copy
// of all that a thousand channels send at once, which no memory budget counts.
func (s *stream) makeRoom() {
	for {
		s.mu.Lock()
		isFull := len(s.buf) > keptBuffer/2
		s.mu.Unlock()
		if !isFull || !s.flush() {
			return
		}
	}
}

func (s *stream) close() {
	_ = s.conn.Close()
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	sleep.Signal(s.wake)
}

// read calls handle for each frame until the connection ends. A frame longer than limit ends it. handle may keep the frame.
func (s *stream) read(limit int64, handle func(kind byte, f *frame) error) error {
	in, head := bufio.NewReaderSize(s.conn, readBuffer), make([]byte, 5) // a frame's kind and length
	for {
		if _, err := io.ReadFull(in, head); err != nil {
			return err
		}
		n := int64(binary.LittleEndian.Uint32(head[1:]))
		if n > limit {
			return fmt.Errorf("%w: %d bytes are more than %d", errFrame, n, limit)
		}
		f := newFrame(int(n))
		if _, err := io.ReadFull(in, f.Rest); err != nil {
			return err
		}
		if err := handle(head[0], f); err != nil {
			return err
		}
		if f.Bad {
			return errFrame
		}
	}
}
