package gossip

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"regexp"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/loglimit"
)

// warnOnce logs a peer's error at most once a minute, unless the peer merely hung up or the call was cancelled.
func (n *node) warnOnce(text, who, address string, err error) {
	if !errors.Is(err, io.EOF) && !errors.Is(err, context.Canceled) {
		n.warnOnceFor(text+who+withoutPorts(address)+withoutPorts(err.Error()), text, "node", who, "address", address, "err", err)
	}
}

// warnOnceFor logs a warning at most once a minute for each key.
func (n *node) warnOnceFor(key, text string, args ...any) {
	if repeated, ok := n.logLimit.Allow(key); ok {
		n.log.Warn(text, append(args, "repeated", repeated)...)
	}
}

// logWriter turns memberlist's log lines into slog records. Its errors are about other nodes, so they become warnings.
type logWriter struct {
	log   *slog.Logger
	limit loglimit.Limiter

	// slow reports whether this node sees delays, which explain failed probes. It is optional.
	slow func() bool
}

const maxLine = 300 // some of memberlist's lines print binary metadata

var levels = map[string]slog.Level{
	"[DEBUG]": slog.LevelDebug, "[INFO]": slog.LevelInfo, "[WARN]": slog.LevelWarn, "[ERR]": slog.LevelWarn, "[ERROR]": slog.LevelWarn,
}

func (w *logWriter) Write(line []byte) (int, error) {
	level, text := parseLine(line)
	if strings.Contains(text, errOtherMesh.Error()) || strings.Contains(text, errNotForUs.Error()) {
		level = slog.LevelDebug // the first is logged elsewhere in more detail; the second is not this node's fault
	}
	if isAboutProbe(text) {
		level = slog.LevelDebug
	}
	if w.slow != nil && w.slow() && strings.Contains(text, "but UDP probes failed") {
		level = slog.LevelDebug // it blames the network's configuration, but the answer was only late
	}
	if !w.log.Enabled(context.Background(), level) {
		return len(line), nil
	}
	suppressed, ok := w.limit.Allow(withoutPorts(text))
	if !ok {
		return len(line), nil
	}
	if suppressed > 0 {
		w.log.Log(context.Background(), level, text, "repeated", suppressed)
	} else {
		w.log.Log(context.Background(), level, text)
	}
	return len(line), nil
}

// isAboutProbe reports whether a line is about a connection that named no cluster, such as a load balancer's probe.
func isAboutProbe(text string) bool {
	wasReset := strings.Contains(text, "stream label header") && strings.Contains(text, errReset.Error())
	return wasReset || strings.Contains(text, `stream with unacceptable label ""`)
}

func parseLine(line []byte) (slog.Level, string) {
	text := strings.TrimSpace(string(line))
	tag, rest, _ := strings.Cut(text, " ")
	level, tagged := levels[tag]
	if tagged {
		text = rest
	} else {
		level = slog.LevelDebug
	}
	text = strings.TrimPrefix(text, "memberlist: ")
	if len(text) > maxLine {
		text = text[:maxLine] + "..."
	}
	return level, text
}

var portPattern = regexp.MustCompile(`:[0-9]+`)

// withoutPorts strips port numbers, so that lines that differ only in a peer's ephemeral port compare equal.
func withoutPorts(s string) string { return portPattern.ReplaceAllString(s, ":") }
