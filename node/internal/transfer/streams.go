package transfer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// streams carries frames to other nodes. A frame follows its length, and so does its answer. A stream carries one at a time, and is kept
// for the next.
type streams struct {
	peers      *peers.Peers
	maxMsgSize int64

	mu     sync.Mutex
	idle   map[route][]idleStream // the latest last
	expiry *time.Timer            // nil while none is idle
	closed bool
}

type route struct{ node, purpose string }

type idleStream struct {
	net.Conn
	since time.Time
}

const (
	maxFrame       = 256 << 20             // in addition to its largest message: enough for the largest publish of a durable topic
	maxAnswer      = 1 << 10               // in addition to the length of its frame
	trustFor       = 50 * time.Millisecond // a stream that was idle for longer is tried before it gets a frame that must not be repeated
	keepIdle       = time.Minute           // at least, and at most twice that
	maxIdleStreams = 64                    // of one route
)

// send returns a node's answer to a frame. Streams to an earlier run of that node break at once, and a repeatable frame then takes the next
// one. lost reports that the frame was sent and not answered, which may also have happened before an answer.
func (s *streams) send(ctx context.Context, to route, frame []byte, repeatable bool) (answer []byte, lost bool, err error) {
	for {
		conn, used, err := s.take(ctx, to, !repeatable)
		if err != nil {
			return nil, lost, err
		}
		answer, err := exchangeWithin(ctx, conn, frame)
		if err == nil {
			s.keep(to, conn)
			return answer, lost, nil
		}
		lost = true
		if !used || !repeatable || ctx.Err() != nil {
			return nil, lost, err
		}
	}
}

// take returns an idle stream, or else a new one. With tested it returns only one that has just worked.
func (s *streams) take(ctx context.Context, to route, tested bool) (conn net.Conn, used bool, err error) {
	for ctx.Err() == nil {
		idle, found := s.pop(to)
		if !found {
			conn, err = s.peers.Dial(ctx, to.node, to.purpose)
			return conn, false, err
		}
		if !tested || time.Since(idle.since) <= trustFor {
			return idle.Conn, true, nil
		}
		if _, err := exchangeWithin(ctx, idle, nil); err == nil { // a node declines an empty frame
			return idle.Conn, true, nil
		}
	}
	return nil, false, ctx.Err()
}

func (s *streams) pop(to route) (idleStream, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	idle := s.idle[to]
	if len(idle) == 0 {
		return idleStream{}, false
	}
	s.idle[to] = idle[:len(idle)-1]
	return idle[len(idle)-1], true
}

func (s *streams) keep(to route, conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.idle[to]) >= maxIdleStreams {
		_ = conn.Close()
		return
	}
	s.idle[to] = append(s.idle[to], idleStream{conn, time.Now()})
	if s.expiry == nil {
		s.expiry = time.AfterFunc(keepIdle, s.expire)
	}
}

// expire closes the streams that are no longer needed, among them those to nodes that have left.
func (s *streams) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for to, idle := range s.idle {
		for len(idle) > 0 && (s.closed || time.Since(idle[0].since) >= keepIdle) {
			_ = idle[0].Close()
			idle = idle[1:]
		}
		s.idle[to] = idle
		if len(idle) == 0 {
			delete(s.idle, to)
		}
	}
	if len(s.idle) > 0 {
		s.expiry.Reset(keepIdle)
	} else if s.expiry != nil {
		s.expiry.Stop()
		s.expiry = nil
	}
}

func (s *streams) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.expire()
}

// receive makes this node answer the frames of a purpose.
func (s *streams) receive(purpose string, answer func(frame []byte) []byte) {
	s.peers.HandleStreams(purpose, func(_ context.Context, conn net.Conn) {
		for {
			frame, err := readFrame(conn, s.maxMsgSize+maxFrame)
			if err != nil {
				return
			}
			if err := writeFrame(conn, answer(frame)); err != nil {
				return
			}
		}
	})
}

// exchangeWithin is like exchange, and closes the stream after an error or when ctx ends.
func exchangeWithin(ctx context.Context, conn net.Conn, frame []byte) (answer []byte, err error) {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	if answer, err = exchange(conn, frame); stop() && err == nil {
		return answer, nil
	}
	_ = conn.Close()
	return nil, errors.Join(err, ctx.Err())
}

func exchange(conn net.Conn, frame []byte) (answer []byte, err error) {
	if err := writeFrame(conn, frame); err != nil {
		return nil, fmt.Errorf("send messages: %w", err)
	}
	if answer, err = readFrame(conn, maxAnswer+int64(len(frame))); err != nil {
		return nil, fmt.Errorf("wait for messages to be stored: %w", err)
	}
	return answer, nil
}

func writeFrame(w io.Writer, b []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

func readFrame(r io.Reader, limit int64) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := int64(binary.BigEndian.Uint32(head[:]))
	if n > limit {
		return nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d", n, limit)
	}
	b := bytes.NewBuffer(make([]byte, 0, min(n, 1<<20)+bytes.MinRead)) // a length alone must not cost much memory
	_, err := io.CopyN(b, r, n)
	return b.Bytes(), err
}
