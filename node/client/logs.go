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

// logs implements go-nsq's methods for setting the logger and the level. The default is standard error at level Info,
// unless the configuration has a logger of its own.
type logs struct {
	// to is replaced and never changed, so that logging needs no lock.
	to atomic.Pointer[logTarget]

	// subject holds the attributes that every record has.
	subject []slog.Attr
}

// logTarget holds the handler of each level, which may be nil, and the lowest level to log.
type logTarget struct {
	handlers [nsq.LogLevelMax + 1]slog.Handler
	level    nsq.LogLevel
}

func (l *logs) start(config *nsq.Config, subject ...slog.Attr) {
	l.subject = subject
	switch config.Logger {
	case nil:
		l.SetLogger(nil, nsq.LogLevelInfo)
	case slog.Default(): // which NewConfig sets, so it is nobody's choice
		l.SetLogger(log.New(os.Stderr, "", log.Flags()), nsq.LogLevelInfo)
	default:
		l.setHandler(config.Logger.Handler().WithAttrs(subject), nsq.LogLevelDebug)
	}
}

func (l *logs) setHandler(h slog.Handler, level nsq.LogLevel) {
	t := &logTarget{level: level}
	for i := range t.handlers {
		t.handlers[i] = h
	}
	l.to.Store(t)
}

// linesTo returns nil for a nil logger.
func (l *logs) linesTo(to Logger) slog.Handler {
	if to == nil {
		return nil
	}
	return lineHandler{to: to, subject: l.subject}
}

// SetLogger sets the logger for all levels, and the lowest level to log. Without a logger nothing is logged.
func (l *logs) SetLogger(to Logger, level nsq.LogLevel) {
	l.setHandler(l.linesTo(to), level)
}

// SetLoggerForLevel sets the logger for one level.
func (l *logs) SetLoggerForLevel(to Logger, level nsq.LogLevel) {
	t := *l.to.Load()
	t.handlers[level] = l.linesTo(to)
	l.to.Store(&t)
}

// SetLoggerLevel sets the lowest level to log.
func (l *logs) SetLoggerLevel(level nsq.LogLevel) {
	t := *l.to.Load()
	t.level = level
	l.to.Store(&t)
}

func (l *logs) log() *slog.Logger { return slog.New(levelSwitch{logs: l}) }

// levelOf converts a slog level to go-nsq's. Both have the same four levels, and those of slog are four apart.
func levelOf(l slog.Level) nsq.LogLevel {
	return nsq.LogLevelInfo + nsq.LogLevel(min(max(l, slog.LevelDebug), slog.LevelError)/4)
}

// levelSwitch is a slog.Handler that passes a record to the current handler of its level. Like lineHandler, it ignores WithGroup
// and WithAttrs, which this package never calls on it.
type levelSwitch struct{ *logs }

// handlerFor returns slog.DiscardHandler if the level is not logged.
func (s levelSwitch) handlerFor(l slog.Level) slog.Handler {
	if t, level := s.to.Load(), levelOf(l); level >= t.level && t.handlers[level] != nil {
		return t.handlers[level]
	}
	return slog.DiscardHandler
}

func (s levelSwitch) Enabled(ctx context.Context, l slog.Level) bool {
	return s.handlerFor(l).Enabled(ctx, l)
}

func (s levelSwitch) Handle(ctx context.Context, r slog.Record) error {
	return s.handlerFor(r.Level).Handle(ctx, r)
}

func (s levelSwitch) WithAttrs([]slog.Attr) slog.Handler { return s }
func (s levelSwitch) WithGroup(string) slog.Handler      { return s }

// lineHandler is a slog.Handler that writes lines as go-nsq does.
type lineHandler struct {
	to      Logger
	subject []slog.Attr
}

// Handle writes a record as one line: level, message, subject and attributes.
func (h lineHandler) Handle(_ context.Context, r slog.Record) error {
	line := levelOf(r.Level).String() + "  " + r.Message
	for _, a := range h.subject {
		line += " " + a.String()
	}
	for a := range r.Attrs {
		line += " " + a.String()
	}
	return h.to.Output(3, line)
}

func (h lineHandler) Enabled(context.Context, slog.Level) bool { return true }
func (h lineHandler) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h lineHandler) WithGroup(string) slog.Handler            { return h }
