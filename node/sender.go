package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// sender sends batches to other nodes. A stream carries one at a time, and is kept for the next.
type sender struct {
	streams Streams // nil if there are no other nodes
	purpose string

	mu       sync.Mutex
	idle     map[string][]idleStream // by node
	failedAt map[string]time.Time    // by node: when it last gave no answer
}

type idleStream struct {
	net.Conn
	since time.Time
}

const (
	trustFor       = 50 * time.Millisecond // a stream that was idle for longer is tried before sendOnce uses it
	maxIdleStreams = 64                    // streams to one node
	avoidFor       = time.Minute           // a node that gave no answer is asked last for this long
)

func newSender(s Streams, purpose string) *sender {
	return &sender{streams: s, purpose: purpose, idle: map[string][]idleStream{}, failedAt: map[string]time.Time{}}
}

// answeringFirst moves the nodes that lately gave no answer to the end. The mesh calls a node alive as long as any other one reaches it, and
// each batch would wait for it first.
func (s *sender) answeringFirst(all []target) []target {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.failedAt, func(_ string, at time.Time) bool { return time.Since(at) > avoidFor })
	slices.SortStableFunc(all, func(a, b target) int { return s.failedAt[a.owner].Compare(s.failedAt[b.owner]) })
	return all
}

// failed notes that a node gave no answer, and returns why.
func (s *sender) failed(owner string, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failedAt[owner] = time.Now()
	return err
}

// send returns once the other node has stored the batch. After an error it may have stored it as well, so a retry can create
// duplicates. Streams of an earlier run of that node break at once, and the next one is tried.
func (s *sender) send(ctx context.Context, owner string, batch []byte) error {
	for {
		conn, used, err := s.stream(ctx, owner)
		if err != nil {
			return s.failed(owner, err)
		}
		refusal, err := exchangeWithin(ctx, conn, batch)
		if err == nil {
			return s.answered(owner, conn, refusal)
		}
		if !used || ctx.Err() != nil {
			return s.failed(owner, err)
		}
	}
}

// sendOnce is like send, but never sends a batch twice. If the other node may have stored it, the error is queue.ErrNoQuorum.
func (s *sender) sendOnce(ctx context.Context, owner string, batch []byte) error {
	for {
		conn, used, err := s.stream(ctx, owner)
		if err != nil {
			return s.failed(owner, err)
		}
		if used && time.Since(conn.since) > trustFor { // the node may have gone meanwhile; it refuses an empty batch
			if _, err := exchangeWithin(ctx, conn, nil); err != nil && ctx.Err() == nil {
				continue
			} else if err != nil {
				return s.failed(owner, err)
			}
		}
		refusal, err := exchangeWithin(ctx, conn, batch)
		if err != nil {
			return s.failed(owner, fmt.Errorf("%w: its leader did not answer, and may have stored the messages (%w)", queue.ErrNoQuorum, err))
		}
		return s.answered(owner, conn, refusal)
	}
}

// stream returns an idle stream, or else a new one.
func (s *sender) stream(ctx context.Context, owner string) (conn idleStream, used bool, err error) {
	s.mu.Lock()
	if idle := s.idle[owner]; len(idle) > 0 {
		conn, s.idle[owner] = idle[len(idle)-1], idle[:len(idle)-1]
	}
	s.mu.Unlock()
	if conn.Conn != nil {
		return conn, true, nil
	}
	conn.Conn, err = s.streams.DialStream(ctx, owner, s.purpose)
	return conn, false, err
}

// answered keeps a stream for the next batch, and returns the other node's refusal as an error.
func (s *sender) answered(owner string, conn idleStream, refusal []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.idle[owner]) < maxIdleStreams {
		s.idle[owner] = append(s.idle[owner], idleStream{conn.Conn, time.Now()})
	} else {
		_ = conn.Close()
	}
	if len(refusal) > 0 {
		return errors.New(string(refusal))
	}
	return nil
}

func (s *sender) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, idle := range s.idle {
		for _, conn := range idle {
			_ = conn.Close()
		}
	}
	clear(s.idle)
}

// exchangeWithin is like exchange, and closes the stream after an error or when ctx ends.
func exchangeWithin(ctx context.Context, conn net.Conn, batch []byte) (refusal []byte, err error) {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	if refusal, err = exchange(conn, batch); stop() && err == nil {
		return refusal, nil
	}
	_ = conn.Close()
	return nil, errors.Join(err, ctx.Err())
}

func exchange(conn net.Conn, batch []byte) (refusal []byte, err error) {
	if err := writeFrame(conn, batch); err != nil {
		return nil, fmt.Errorf("send messages: %w", err)
	}
	if refusal, err = readFrame(conn, maxTransferError); err != nil {
		return nil, fmt.Errorf("wait for messages to be stored: %w", err)
	}
	return refusal, nil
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

// receiveBatches stores batches of other nodes until ctx is done. It waits for those that are being stored.
func (n *Node) receiveBatches(ctx context.Context, l net.Listener, store func(batch []byte) error) {
	serveStreams(ctx, l, func(conn net.Conn) {
		for {
			batch, err := readFrame(conn, n.o.MaxMsgSize+maxTransfer)
			if err != nil {
				return
			}
			refusal := ""
			if err := store(batch); err != nil {
				refusal = err.Error()
			}
			if writeFrame(conn, []byte(refusal[:min(len(refusal), maxTransferError)])) != nil {
				return
			}
		}
	})
}

// serveStreams serves streams of other nodes until ctx is done, and waits for the last ones.
func serveStreams(ctx context.Context, l net.Listener, serve func(net.Conn)) {
	var conns sync.WaitGroup
	defer conns.Wait()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		conns.Go(func() {
			defer func() { _ = conn.Close() }()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			serve(conn)
		})
	}
}
