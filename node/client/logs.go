package client

import (
	"context"
	"log"
	"log/slog"
	"os"
	"sync/atomic"

	"github.com/nsqio/go-nsq"
)

// Logger is go-nsq's logger interface. A *log.Logger implements it.
type Logger interface {
	Output(calldepth int, line string) error
}

// logs implements go-nsq's methods for setting the logger and the level. The default is standard error at level Info.
type logs struct {
	// to is replaced and never changed, so that logging needs no lock.
	to atomic.Pointer[logTarget]

	// subject holds the key=value pairs that every line has, with a leading space.
	subject string
}

// logTarget holds the logger of each level, which may be nil, and the lowest level to log.
type logTarget struct {
	loggers [nsq.LogLevelMax + 1]Logger
	level   nsq.LogLevel
}

func (l *logs) start(subject string) {
	l.subject = subject
	l.SetLogger(log.New(os.Stderr, "", log.Flags()), nsq.LogLevelInfo)
}

// SetLogger sets the logger for all levels, and the lowest level to log. Without a logger nothing is logged.
func (l *logs) SetLogger(to Logger, level nsq.LogLevel) {
	t := &logTarget{level: level}
	for i := range t.loggers {
		t.loggers[i] = to
	}
	l.to.Store(t)
}

// SetLoggerForLevel sets the logger for one level.
func (l *logs) SetLoggerForLevel(to Logger, level nsq.LogLevel) {
	t := *l.to.Load()
	t.loggers[level] = to
	l.to.Store(&t)
}

// SetLoggerLevel sets the lowest level to log.
func (l *logs) SetLoggerLevel(level nsq.LogLevel) {
	t := *l.to.Load()
	t.level = level
	l.to.Store(&t)
}

func (l *logs) log() *slog.Logger { return slog.New(lineHandler{l}) }

// lineHandler is a slog.Handler that writes lines as go-nsq does. It ignores WithGroup and WithAttrs, which this package never calls.
type lineHandler struct{ *logs }

// levelOf converts a slog level to go-nsq's. Both have the same four levels, and those of slog are four apart.
func levelOf(l slog.Level) nsq.LogLevel {
	return nsq.LogLevelInfo + nsq.LogLevel(min(max(l, slog.LevelDebug), slog.LevelError)/4)
}

func (h lineHandler) Enabled(_ context.Context, l slog.Level) bool {
	return h.loggerFor(levelOf(l)) != nil
}

// loggerFor returns nil if the level is not logged.
func (h lineHandler) loggerFor(level nsq.LogLevel) Logger {
	if t := h.to.Load(); level >= t.level {
		return t.loggers[level]
	}
	return nil
}

// Handle writes a record as one line: level, message, subject and attributes.
func (h lineHandler) Handle(_ context.Context, r slog.Record) error {
	level := levelOf(r.Level)
	to := h.loggerFor(level)
	if to == nil {
		return nil
	}
	line := level.String() + "  " + r.Message + h.subject
	r.Attrs(func(a slog.Attr) bool {
		line += " " + a.String()
		return true
	})
	return to.Output(2, line)
}

func (h lineHandler) WithAttrs([]slog.Attr) slog.Handler { return h }
func (h lineHandler) WithGroup(string) slog.Handler      { return h }
