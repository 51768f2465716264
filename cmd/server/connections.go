package server

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/loglimit"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/access"
)

const (
	fullText = "too many connections: raise ulimit -n"
	fullTCP  = "\x00\x00\x00\x33\x00\x00\x00\x01E_INVALID " + fullText // an error frame
	fullHTTP = `{"message":"` + fullText + `"}`
)

// connections keeps clients from using up the process's file descriptors. They get seven eighths. Most of the rest is for files and other
// nodes, and some is a reserve for HTTP, so that probes and operators still get an answer.
//
// Nobody can hold the reserve: each connection there serves one request, and the oldest makes room for a new one.
type connections struct {
	// forClients is the lowest descriptor at which a client is refused. A new connection gets the
	// lowest free one, so its number shows how many are in use.
	forClients int

	// maxReserve is how many HTTP connections of probes and operators may stay open once clients have
	// used up their file descriptors. One more closes the oldest.
	maxReserve int

	log      *slog.Logger
	logLimit loglimit.Limiter

	// slots maps each HTTP connection to the *access.Seat that counts it against its user's limit.
	slots sync.Map

	// refused counts the connections that were turned away because file descriptors were short.
	refused atomic.Int64

	// refusedAt is the time of the last one, or nil.
	refusedAt atomic.Pointer[time.Time]

	mu sync.Mutex

	// reserve holds the HTTP connections that were accepted beyond forClients, the oldest first. mu
	// guards it.
	reserve []net.Conn
}

// newConnections gives clients seven eighths of the file descriptors, and keeps a small reserve for probes and
// operators. The rest is for files and other nodes.
func newConnections(openFiles int, log *slog.Logger) *connections {
	return &connections{forClients: openFiles / 8 * 7, maxReserve: min(1+openFiles/32, 1024), log: log}
}

// beyondLimit reports whether clients have used up their file descriptors, and then warns once a minute. A new
// connection gets the lowest free descriptor, so its number shows how many are in use.
func (cs *connections) beyondLimit(c net.Conn) bool {
	if descriptor(c) < cs.forClients {
		return false
	}
	if _, ok := cs.logLimit.Allow(fullText); ok {
		cs.log.Warn("rejecting clients near the limit of open files: raise ulimit -n", "address", c.LocalAddr(), "open-files", cs.forClients)
	}
	return true
}

func (cs *connections) countRefusal() {
	cs.refused.Add(1)
	cs.refusedAt.Store(new(time.Now()))
}

// hasRefusedLately reports whether a client was turned away within the last minute.
func (cs *connections) hasRefusedLately() bool {
	last := cs.refusedAt.Load()
	return last != nil && time.Since(*last) < time.Minute
}

// limit makes a TCP listener send rejection to new clients and hang up while file descriptors are short. l may be nil.
func (cs *connections) limit(l net.Listener, rejection string) net.Listener {
	if l == nil {
		return nil
	}
	return limitedListener{l, cs, rejection}
}

type limitedListener struct {
	net.Listener
	connections *connections

	// rejection is written to a refused client before the connection is closed. It may be empty.
	rejection string
}

func (l limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || !l.connections.beyondLimit(c) {
			return c, err
		}
		l.connections.countRefusal()
		_, _ = io.WriteString(c, l.rejection) // fits into the socket buffer, so it does not block
		_ = c.Close()
	}
}

// inReserveKey marks the context of a connection that is in connections.reserve.
type inReserveKey struct{}

func isInReserve(req *http.Request) bool { return req.Context().Value(inReserveKey{}) != nil }

// limitHTTP makes a server track its connections, to enforce each user's connection limit and to serve only probes and
// operators when file descriptors are short.
func (cs *connections) limitHTTP(server *http.Server) {
	server.Handler = cs.restrictReserve(closeRefused(server.Handler))
	server.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return cs.opened(ctx, socketOf(c)) }
	server.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateClosed || state == http.StateHijacked {
			cs.closed(socketOf(c))
		}
	}
}

// socketOf returns the connection below TLS, which closes without waiting for the client.
func socketOf(c net.Conn) net.Conn {
	if secure, ok := c.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return c
}

// opened gives a new HTTP connection a slot, which counts it against its user's connection limit. If file descriptors
// are short, the connection joins a small reserve for probes and operators, and may evict the oldest one there.
func (cs *connections) opened(ctx context.Context, c net.Conn) context.Context {
	slot := new(access.Seat)
	cs.slots.Store(c, slot)
	ctx = context.WithValue(access.WithSeat(ctx, slot), socketKey{}, c)
	if !cs.beyondLimit(c) {
		return ctx
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if len(cs.reserve) == cs.maxReserve {
		cs.countRefusal()
		_ = cs.reserve[0].Close()
		cs.reserve = slices.Delete(cs.reserve, 0, 1)
	}
	cs.reserve = append(cs.reserve, c)
	return context.WithValue(ctx, inReserveKey{}, true)
}

// closed stops counting an HTTP connection against its user's limit, and against the reserve of file descriptors.
func (cs *connections) closed(c net.Conn) {
	slot, _ := cs.slots.LoadAndDelete(c)
	slot.(*access.Seat).Leave()
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.reserve = slices.DeleteFunc(cs.reserve, func(other net.Conn) bool { return other == c })
}

// pathsOfClients are refused in the reserve, because applications open many long-lived connections for them.
// A finish is served there, but without its argument next.
var pathsOfClients = []string{"/pub", "/mpub", "/cancel", "/find", "/watch", "/receive"}

// restrictReserve limits the connections that were accepted although file descriptors are short. Each gets one request,
// and only of a kind that probes or operators make.
func (cs *connections) restrictReserve(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		inReserve := isInReserve(req)
		if inReserve {
			w.Header().Set("Connection", "close")
		}
		if inReserve && (slices.Contains(pathsOfClients, req.URL.Path) || strings.HasSuffix(req.URL.Path, nodehttp.TCPPath)) {
			cs.countRefusal()
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, fullHTTP)
			return
		}
		next.ServeHTTP(w, req)
	})
}
