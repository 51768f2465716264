package httpapi

import (
	"log/slog"
	"net"
	"regexp"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/loglimit"
)

// net/http reports its errors only as text.
var (
	handshakeError = regexp.MustCompile(`^http: TLS handshake error from (\S*): (.*)`)
	socketError    = regexp.MustCompile(`^(EOF$|(read|write) (tcp|unix))`)
)

// errorLog turns the lines of an http.Server into warnings, without letting a load balancer's probes fill the log.
type errorLog struct {
	log *slog.Logger

	// handshakes limits the warnings about failed TLS handshakes, by host and reason.
	handshakes loglimit.Limiter
}

func (l *errorLog) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	if parts := handshakeError.FindStringSubmatch(text); parts != nil {
		l.failedHandshake(text, parts[1], parts[2])
	} else {
		l.log.Warn(text)
	}
	return len(line), nil
}

// failedHandshake warns once a minute for each host and reason, unless the client has only hung up or kept silent.
func (l *errorLog) failedHandshake(text, client, reason string) {
	if socketError.MatchString(reason) {
		l.log.Debug(text)
		return
	}
	host, _, _ := net.SplitHostPort(client)
	if repeated, ok := l.handshakes.Allow(host + reason); ok {
		l.log.Warn(text, "repeated", repeated)
	}
}
