package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/logbuffer"
)

// bufferLog returns the writer that a daemon uses in place of stderr, so that a reader that stalls cannot block it, and
// one that is gone cannot end it. The caller flushes it before it exits.
func bufferLog(stderr io.Writer) *logbuffer.Writer {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	w := logbuffer.New(stderr)
	log.SetOutput(w) // libraries write there, and so does slog's default logger
	return w
}

// newLogger returns a logger to w with the format and level of opts, and a variable for changing the level later.
func newLogger(opts *Options, w io.Writer) (*slog.Logger, *slog.LevelVar) {
	level := new(slog.LevelVar)
	level.Set(opts.LogLevel.slogLevel())
	if opts.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: replaceLevelName})), level
	}
	return slog.New(newLineHandler(w, level, opts.LogPrefix)), level
}

func levelName(l slog.Level) string {
	switch {
	case l < slog.LevelInfo:
		return "DEBUG"
	case l < slog.LevelWarn:
		return "INFO"
	case l < slog.LevelError:
		return "WARNING"
	case l < LogFatal.slogLevel():
		return "ERROR"
	}
	return "FATAL"
}

func replaceLevelName(groups []string, a slog.Attr) slog.Attr {
	if l, ok := a.Value.Any().(slog.Level); ok && len(groups) == 0 && a.Key == slog.LevelKey {
		a.Value = slog.StringValue(levelName(l))
	}
	return a
}

// lineHandler writes one line per record in NSQ's log format, with the attributes after the message:
//
//	[nsqd] 2026/02/03 04:05:06.000007 INFO: topic created topic=orders
type lineHandler struct {
	slog.Handler // writes the attributes to line
	line         *lineWriter
	prefix       string
}

// lineWriter writes the head of a line followed by the attributes. Its lock serializes the lines of all loggers of a node.
type lineWriter struct {
	mu   sync.Mutex
	head string
	w    io.Writer
}

// newLineHandler returns a handler for NSQ's log format. Handle writes the head of a line, with time, level and
// message, so the embedded TextHandler formats only the other attributes.
func newLineHandler(w io.Writer, level slog.Leveler, prefix string) *lineHandler {
	line := &lineWriter{w: w}
	attrs := slog.NewTextHandler(line, &slog.HandlerOptions{Level: level, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if _, isLevel := a.Value.Any().(slog.Level); len(groups) == 0 && (isLevel || a.Key == slog.MessageKey) {
			return slog.Attr{} // already in the head
		}
		return a
	}})
	return &lineHandler{attrs, line, prefix}
}

func (h *lineHandler) Handle(ctx context.Context, r slog.Record) error {
	h.line.mu.Lock()
	defer h.line.mu.Unlock()
	h.line.head = lineHead(h.prefix, r.Time, r.Level) + oneLine(r.Message)
	r.Time = time.Time{} // so that it is not written again
	return h.Handler.Handle(ctx, r)
}

// Write prints a log line: the time, level and message that Handle has left in l.head, and then attrs. l.mu is held.
func (l *lineWriter) Write(attrs []byte) (int, error) {
	if string(attrs) != "\n" {
		l.head += " "
	}
	_, err := l.w.Write(append([]byte(l.head), attrs...))
	return len(attrs), err
}

func (h *lineHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &lineHandler{h.Handler.WithAttrs(attrs), h.line, h.prefix}
}

func (h *lineHandler) WithGroup(name string) slog.Handler {
	return &lineHandler{h.Handler.WithGroup(name), h.line, h.prefix}
}

func lineHead(prefix string, at time.Time, level slog.Level) string {
	return fmt.Sprintf("%s%s %s: ", prefix, at.Format("2006/01/02 15:04:05.000000"), levelName(level))
}

// oneLine escapes line breaks, so that quoted input cannot forge a log line.
var oneLine = strings.NewReplacer("\n", `\n`, "\r", `\r`).Replace
