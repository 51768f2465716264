package bench

import (
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

const lookupManual = `nsqmesh bench lookup sends the usual requests of clients and admins to a node or
a stock nsqlookupd: /lookup, /topics and /nodes.

usage: nsqmesh bench lookup [options]

    nsqmesh bench lookup --http-address=127.0.0.1:4161 --topic=orders \
        --pid=$(pgrep -x nsqlookupd)
        the three in turn, --seconds each

    nsqmesh bench lookup --request=lookup --conns=8
        only /lookup, on eight connections

Connections stay open, and each has one request outstanding at a time.
`

func (b *bench) lookupFlags(f *cli.Flags) {
	b.httpFlags(f, "an nsqlookupd, or of a node's lookup API")
	f.Add(&b.topic, "topic", "`topic` to look up")
	f.Add(&b.lookups, "request", "`lookup|topics|nodes`, or all of them in turn")
}

// lookup measures the request that --request names, or each in turn. The first of b.lookups.Words is "all".
func (b *bench) lookup(ctx context.Context) error {
	b.result.Settings = map[string]int{"conns": b.conns}
	for _, what := range b.lookups.Words[1:] {
		wanted := b.lookups.Word == "all" || b.lookups.Word == what
		if !wanted || ctx.Err() != nil {
			continue
		}
		if err := b.repeatRequest(ctx, what); err != nil {
			return err
		}
	}
	return nil
}

// repeatRequest repeats one request on all connections until the time is up, and sends it at least once on each.
func (b *bench) repeatRequest(ctx context.Context, what string) error {
	path, before := "/"+what, b.done.Load()
	if what == "lookup" {
		path += "?topic=" + url.QueryEscape(b.topic)
	}
	if err := b.begin(); err != nil {
		return err
	}
	request := b.request("GET", path, "")
	err := b.forEachHTTPConn(ctx, func(ctx context.Context, c *httpConn) error {
		timed, cancel := b.withTimeLimit(ctx) // connecting does not count
		defer cancel()
		for {
			if err := c.roundTrip(request); err != nil {
				return err
			}
			b.done.Add(1)
			if timed.Err() != nil {
				return nil
			}
		}
	})
	if errors.Is(err, errNotFound) {
		return fmt.Errorf("GET %s: %w: use the lookup port (4161) and a --topic that it knows", path, err)
	}
	if err != nil {
		return err
	}
	took, n := b.elapsed(), b.done.Load()-before
	b.result.set("seconds", b.result.Figures["seconds"]+took.Seconds())
	b.result.set(what+"_requests", float64(n))
	b.result.set(what+"_requests_per_second", cli.PerSecond(n, took))
	if b.pid == 0 {
		return nil
	}
	used, memory, err := b.serverUsageWhenIdle()
	if err != nil {
		return err
	}
	b.result.set(what+"_requests_per_server_cpu_second", cli.PerSecond(n, used-b.cpu))
	b.result.set("server_rss_mb", float64(memory)/1e6)
	return nil
}
