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

	// A reader that needs longer than flushTimeout skips to the last lines, and gets some more time for those.
	tailBytes   = 2 << 10
	tailTimeout = time.Second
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
	w.lines = append(w.lines, bytes.Clone(line))
	w.size += len(line)
	w.trim(maxBytes)
	if w.drained == nil {
		w.drained, w.behindAt = make(chan struct{}), time.Now().Add(writeTimeout)
		go w.drain()
	}
	drained, timeout := w.drained, time.Until(w.behindAt)
	w.mu.Unlock()
	await(drained, timeout)
	return len(line), nil
}

// Flush waits a bounded time until all lines are written. If the reader is too slow for all, it gets the last ones,
// which say how the program ended. Call it before the program exits.
func (w *Writer) Flush() {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	if drained == nil || await(drained, flushTimeout) {
		return
	}
	w.mu.Lock()
	w.trim(tailBytes)
	w.mu.Unlock()
	await(drained, tailTimeout)
}

// await reports whether done is closed within timeout.
func await(done <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// trim drops the oldest lines until at most limit bytes are left, or only the newest line. w.mu is held.
func (w *Writer) trim(limit int) {
	for len(w.lines) > 1 && w.size > limit {
		w.takeOldest()
		w.unreported++
		w.dropped.Add(1)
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
