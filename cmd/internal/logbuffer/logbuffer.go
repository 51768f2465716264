// Package logbuffer keeps a log that nobody reads from blocking the program that writes it.
//
// While the reader keeps up, a line is written before Write returns, so that even a panic or a kill loses none. Once
// the reader has fallen behind, lines wait in a bounded buffer, and the oldest are dropped to make room.
package logbuffer

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxBytes     = 1 << 20
	writeTimeout = 50 * time.Millisecond // a reader that takes longer for a line has fallen behind
	flushTimeout = 2 * time.Second
)

// Writer passes lines on in their order, each in one write. It is safe for concurrent use.
type Writer struct {
	out     io.Writer
	log     atomic.Pointer[slog.Logger]
	dropped atomic.Uint64

	mu         sync.Mutex
	lines      [][]byte      // the oldest first
	size       int           // bytes in lines
	unreported int           // dropped lines that the log has not mentioned yet
	drained    chan struct{} // closed when drain ends; nil while it does not run
	behindAt   time.Time     // from then on nobody waits for the current run of drain
}

// New returns a Writer to out.
func New(out io.Writer) *Writer { return &Writer{out: out} }

// ReportTo makes w log how many lines it has dropped, whenever the reader has caught up. log may write to w.
func (w *Writer) ReportTo(log *slog.Logger) { w.log.Store(log) }

// Dropped returns the number of lines that found no room, or that could not be written.
func (w *Writer) Dropped() uint64 { return w.dropped.Load() }

// Write takes one line. It never fails, and waits at most writeTimeout.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	for len(w.lines) > 0 && w.size+len(line) > maxBytes {
		w.takeOldest()
		w.unreported++
		w.dropped.Add(1)
	}
	w.lines = append(w.lines, bytes.Clone(line))
	w.size += len(line)
	if w.drained == nil {
		w.drained, w.behindAt = make(chan struct{}), time.Now().Add(writeTimeout)
		go w.drain()
	}
	drained, timeout := w.drained, time.Until(w.behindAt)
	w.mu.Unlock()
	await(drained, timeout)
	return len(line), nil
}

// Flush waits until all lines are written, but at most flushTimeout. Call it before the program exits.
func (w *Writer) Flush() {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	if drained != nil {
		await(drained, flushTimeout)
	}
}

func await(done <-chan struct{}, timeout time.Duration) {
	select {
	case <-done:
	case <-time.After(timeout):
	}
}

// takeOldest removes a line from the buffer. w.mu is held.
func (w *Writer) takeOldest() []byte {
	line := w.lines[0]
	w.lines[0], w.lines = nil, w.lines[1:]
	w.size -= len(line)
	return line
}

// drain writes lines until none is left.
func (w *Writer) drain() {
	for {
		w.mu.Lock()
		switch log := w.log.Load(); {
		case len(w.lines) > 0:
			line := w.takeOldest()
			w.mu.Unlock()
			if _, err := w.out.Write(line); err != nil {
				w.dropped.Add(1)
			}
		case w.unreported > 0 && log != nil:
			lines := w.unreported
			w.unreported = 0
			w.mu.Unlock()
			log.Warn("log lines dropped, because the log was not read in time", "lines", lines)
		default:
			close(w.drained)
			w.drained, w.lines = nil, nil
			w.mu.Unlock()
			return
		}
	}
}
