// Package statsd pushes the counters of a node's topics and channels to a statsd server over UDP, under the names that stock
// nsqd uses, so existing graphs continue.
//
// A Pusher never waits for an answer and keeps no socket between pushes. Only Run, and after it LastReport, use the
// last values, so no lock guards them.
//
// This package is a part of the program and may change.
package statsd

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// StatsReader provides the counters.
type StatsReader interface {
	Stats(topic, channel string) []api.Topic
}

// Options configures a Pusher. All but Prefix, which is resolved, are flags of stock nsqd.
type Options struct {
	Address          string // UDP host:port; a name is looked up at each push
	Prefix           string // as Prefix returns it
	Interval         time.Duration
	MemStats         bool
	PacketSize       int // largest datagram; a longer line is sent alone
	ExcludeEphemeral bool
	Log              *slog.Logger
}

// Prefix resolves the prefix of all names: "%s" becomes the node's address and HTTP port, with "_" for dots and colons, and a dot
// is added at the end. An empty prefix stays empty.
func Prefix(format, broadcastAddress string, httpPort int) string {
	address := net.JoinHostPort(broadcastAddress, strconv.Itoa(httpPort)) // with brackets for IPv6, as in stock nsqd
	node := strings.NewReplacer(".", "_", ":", "_").Replace(address)
	prefix := strings.ReplaceAll(format, "%s", node)
	if prefix != "" && !strings.HasSuffix(prefix, ".") {
		prefix += "."
	}
	return prefix
}

// Pusher pushes to one statsd server.
type Pusher struct {
	o      Options
	source StatsReader
	dial   func(context.Context) (net.Conn, error) // replaced by tests
	before counters

	// backlogs holds the names of the gauges that counted messages or clients in the last report, and were not 0.
	backlogs map[string]bool

	// unsent holds the rest of the report that the end of Run has interrupted.
	unsent [][]byte
}

// New returns a Pusher that has pushed nothing yet.
func New(o Options, source StatsReader) (*Pusher, error) {
	if o.Interval <= 0 {
		return nil, fmt.Errorf("statsd interval %s is not above zero", o.Interval)
	}
	p := &Pusher{o: o, source: source}
	p.dial = func(ctx context.Context) (net.Conn, error) {
		d := net.Dialer{Timeout: time.Second}
		return d.DialContext(ctx, "udp", o.Address)
	}
	return p, nil
}

// Run pushes at the end of every interval until ctx is done.
func (p *Pusher) Run(ctx context.Context) error {
	tick := time.NewTicker(p.o.Interval)
	defer tick.Stop()
	for sleep.Until(ctx, tick.C) {
		if err := p.push(ctx); err != nil && ctx.Err() == nil {
			p.o.Log.Warn("failed to push to statsd", "address", p.o.Address, "err", err)
		}
	}
	return nil
}

// push sends one report. If no connection can be made, the next report includes its counters. Those of lost datagrams are lost.
func (p *Pusher) push(ctx context.Context) error {
	conn, err := p.dial(ctx)
	if err != nil {
		return fmt.Errorf("dial statsd: %w", err)
	}
	defer conn.Close()
	window := p.o.Interval - min(time.Second, p.o.Interval/2) // done well before the next report
	return p.send(ctx, conn, p.report(), window)
}

// send spreads the datagrams over a window, because a burst would overflow buffers on the way. It continues after a failed write: with
// UDP that reports an earlier datagram, and the server may be back for the next.
func (p *Pusher) send(ctx context.Context, conn net.Conn, packets [][]byte, window time.Duration) error {
	began := time.Now()
	pause := window / time.Duration(max(len(packets), 1))
	var failed error
	for i, packet := range packets {
		// Short sleeps overshoot, so each datagram has its own time.
		if wait := time.Duration(i)*pause - time.Since(began); wait > 0 && !sleep.For(ctx, wait) {
			p.unsent = packets[i:]
			return ctx.Err()
		}
		if _, err := conn.Write(packet); err != nil {
			failed = fmt.Errorf("send to statsd: %w", err)
		}
	}
	return failed
}
