package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	idleBuffer = 512             // read buffer of a connection that receives only heartbeats
	warmUp     = 2 * time.Second // wait between connecting and measuring the idle server
)

const idleManual = `nsqmesh bench idle measures the server's memory and CPU use for idle
connections.

usage: nsqmesh bench idle --pid=ID [options]

    nsqmesh bench idle --pid=$(pgrep -f 'nsqmesh serve') --conns=5000
        5000 consumers of one channel without messages

Connections request one heartbeat per minute. Both sides need a file descriptor
for each; ulimit -n shows the limit.
`

// idle measures the server's memory per idle consumer, and its CPU use while they stay connected.
func (b *bench) idle(ctx context.Context) error {
	if b.pid == 0 {
		return cli.WrongUsage("--pid is needed: without it there is nothing to measure")
	}
	b.result.Settings = map[string]int{"conns": b.conns}
	_, before, err := b.serverUsage()
	if err != nil {
		return err
	}
	if err := b.connectIdle(ctx); err != nil {
		return err
	}
	sleep.For(ctx, warmUp)
	if err := b.begin(); err != nil {
		return err
	}
	sleep.For(ctx, time.Duration(b.seconds))
	took := b.elapsed()
	used, after, err := b.serverUsage()
	if err != nil {
		return err
	}
	b.result.set("connections", float64(b.conns))
	b.result.set("seconds", took.Seconds())
	b.result.set("kb_per_connection", float64(after-before)/1e3/float64(b.conns))
	b.result.set("idle_cpu_percent", 100*(used-b.cpu).Seconds()/took.Seconds())
	b.result.set("server_rss_mb", float64(after)/1e6)
	return nil
}

// connectIdle opens quiet consumers, each with a goroutine that answers its heartbeats.
func (b *bench) connectIdle(ctx context.Context) error {
	for n := range b.conns {
		c, err := b.dialWith(ctx, idleBuffer, `{"client_id":"nsqmesh bench","heartbeat_interval":60000,"feature_negotiation":true}`)
		if err == nil {
			err = c.subscribe(b.topic, b.channel)
		}
		if err == nil {
			err = c.ready(1)
		}
		if err != nil {
			return fmt.Errorf("connection %d: %w", n+1, err)
		}
		b.done.Add(1)
		go func() { _ = (&consumer{conn: c}).run(context.WithoutCancel(ctx)) }()
	}
	return nil
}
