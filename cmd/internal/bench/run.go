package bench

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// load holds the parameters of a scenario. Each scenario has flags for some of them.
type load struct {
	address, topic, channel                                   string
	conns, size, batch, pipeline, rdy, rate, topics, channels int
	count                                                     int64 // messages; 0 is no limit
	lookups                                                   cli.Choice
}

// bench holds one measurement: its load, duration and result.
type bench struct {
	scenario scenario
	load
	seconds  secondsFlag
	pid      int // of the server; 0 if its CPU and memory are not measured
	progress bool
	login    cli.Token
	token    string

	opened  []net.Conn // of the TCP protocol; they are closed when the scenario ends
	result  *benchResult
	started atomic.Pointer[time.Time]
	cpu     time.Duration // the server's CPU time at started
	claimed atomic.Int64  // messages or topics that connections have claimed from the shared total
	done    atomic.Int64  // completed messages, requests or connections, depending on the scenario
}

func newBench(name string) cli.Tool {
	return func(f *cli.Flags) cli.Run {
		s := scenarios[name]
		b := &bench{scenario: s, load: s.load, seconds: secondsFlag(5 * time.Second), result: newBenchResult(name)}
		f.Add(&b.seconds, "seconds", "measure for `N` seconds", cli.Positive)
		f.Add(&b.pid, "pid", "process `id` of the server, when it runs on this Linux machine: its CPU and memory are measured, too")
		f.Add(&b.progress, "progress", "show progress even if standard error is not a terminal")
		b.login.Add(f, "token", "to log in with, sent without TLS")
		s.flags(b, f)
		return b.run
	}
}

var (
	isTopic    = cli.Texts(names.ValidTopic, "is invalid: %q")
	isHostPort = cli.Texts(func(s string) bool { _, _, err := net.SplitHostPort(s); return err == nil }, "must be host:port, not %q")
)

func (b *bench) tcpFlags(f *cli.Flags) {
	f.Add(&b.address, "address", "TCP `host:port` of the server", isHostPort)
	f.Add(&b.topic, "topic", "`topic` to use; remaining messages are not deleted", isTopic)
	f.Add(&b.channel, "channel", "`channel` to use", cli.Texts(names.ValidChannel, "is invalid: %q"))
	f.Add(&b.conns, "conns", "`number` of connections", cli.Positive)
}

// run runs the scenario and prints its figures. If the scenario fails halfway, it still prints what was measured.
func (b *bench) run(ctx context.Context, _ []string, std cli.Stdio) (err error) {
	if b.token, err = b.login.Read(std); err != nil {
		return err
	}
	if b.pid != 0 {
		if _, _, err := b.serverUsage(); err != nil {
			return err
		}
	}
	b.result.Server = b.address
	con := cli.NewConsole(std)
	con.Lines = b.progress
	endStatus := con.Follow(b.status)
	err = b.scenario.run(b, ctx)
	endStatus()
	for _, c := range b.opened {
		c.Close()
	}
	if err != nil && (b.done.Load() == 0 || len(b.result.Figures) == 0) {
		return err
	}
	b.result.Interrupted = ctx.Err() != nil
	return cmp.Or(std.Show(b.result, func(std cli.Stdio) { b.result.print(std.Out) }), err)
}

// begin starts the measurement. Scenarios call it after their preparations.
func (b *bench) begin() (err error) {
	if b.pid != 0 {
		b.cpu, _, err = b.serverUsage()
	}
	b.started.Store(new(time.Now()))
	return err
}

func (b *bench) elapsed() time.Duration {
	if start := b.started.Load(); start != nil {
		return time.Since(*start)
	}
	return 0
}

func (b *bench) withTimeLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, time.Duration(b.seconds))
}

// forEachConn runs work for all connections concurrently. The first error cancels the others.
func (b *bench) forEachConn(ctx context.Context, work func(ctx context.Context, i int) error) error {
	all, ctx := errgroup.WithContext(ctx)
	for i := range b.conns {
		all.Go(func() error { return work(ctx, i) })
	}
	return all.Wait() // the others fail for the same reason, or because of the first one
}

func (b *bench) status() string {
	took := b.elapsed()
	if took == 0 {
		return "preparing " + cli.Grouped(b.done.Load())
	}
	done := b.done.Load()
	return fmt.Sprintf("%s of %s  %s, %s/s", cli.Brief(took), cli.Brief(time.Duration(b.seconds)), cli.Grouped(done), cli.Grouped(int64(cli.PerSecond(done, took))))
}

func (b *bench) recordMessages(took time.Duration) error {
	n := b.done.Load()
	b.result.set("messages", float64(n))
	b.result.set("seconds", took.Seconds())
	b.result.set("messages_per_second", cli.PerSecond(n, took))
	used, err := b.recordServer()
	if err == nil && b.pid != 0 && n > 0 {
		b.result.set("server_cpu_us_per_message", float64(used.Microseconds())/float64(n))
	}
	return err
}

// recordServer records the server's CPU time since begin and its memory, if --pid is set. It first waits until the server is idle.
func (b *bench) recordServer() (used time.Duration, err error) {
	if b.pid == 0 {
		return 0, nil
	}
	cpu, memory, err := b.serverUsageWhenIdle()
	if err != nil {
		return 0, err
	}
	b.result.set("server_cpu_seconds", (cpu - b.cpu).Seconds())
	b.result.set("server_rss_mb", float64(memory)/1e6)
	return cpu - b.cpu, nil
}

// secondsFlag is a duration flag that also accepts plain seconds: 5, 0.5 or 2m30s.
type secondsFlag time.Duration

func (s *secondsFlag) Get() any { return time.Duration(*s) }

func (s *secondsFlag) String() string {
	return strconv.FormatFloat(time.Duration(*s).Seconds(), 'g', -1, 64)
}

func (s *secondsFlag) Set(text string) error {
	if d, err := typed.Duration(text); err == nil {
		*s = secondsFlag(d)
		return nil
	}
	n, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return cli.MustBe("a number of seconds")
	}
	*s = secondsFlag(n * float64(time.Second))
	return nil
}
