package commands

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const statManual = `nsqmesh stat shows the rates and depths of topics and channels, summed over all
nodes, until Ctrl-C.

usage: nsqmesh stat [options]

    nsqmesh stat
        a live table of all topics and channels

    nsqmesh stat --topic=orders --interval=1s
        one topic and its channels, every second

    nsqmesh stat orders/billing --count=10
        a line for each interval, in the columns of nsq_stat

    nsqmesh stat -o json --count=1
        the rates of one interval, for scripts
`

// firstInterval shortens the first interval of a live table, so that it appears quickly.
const firstInterval = 500 * time.Millisecond

func Stat() cli.Command {
	return cli.ToolCommand("stat", "a live table of rates and depths", statManual, func(f *cli.Flags) cli.Run {
		t := &statTool{queues: queuearg.New(f), interval: 2 * time.Second, top: 20}
		f.Lookup("topic").Usage = "only this `topic`"
		f.Lookup("channel").Usage = "only this `channel` of it"
		f.Add(&t.interval, "interval", "`duration` between updates", cli.Positive)
		f.Add(&t.count, "count", "exit after this `number` of intervals (default never)", cli.Positive)
		f.Add(&t.top, "top", "on a terminal, show this `number` of the busiest rows; 0 shows all", cli.NotNegative)
		return cluster.NewFlags().AddNodes(f, httpNodes, httpNodesUsage).With(t.run)
	})
}

type statTool struct {
	queues         *queuearg.Names
	topic, channel string
	interval       time.Duration
	count          int
	top            int
}

// run shows rates in one of three forms: JSON, a line per interval as in nsq_stat if a channel is named, or else a
// table.
func (t *statTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) (err error) {
	if err := readStockWords(t.queues, words); err != nil {
		return err
	}
	if t.topic, t.channel, err = t.queues.One(); err != nil {
		return err
	}
	if t.channel != "" && t.topic == "" {
		return cli.WrongUsage("--channel needs --topic")
	}
	screen := cli.NewConsole(cli.Stdio{Err: std.Out, Environ: std.Environ})
	table := &statTable{out: std.Out, live: screen.Live, top: t.top, paint: cli.NewPaint(std.Out, std.Environ)}
	show, firstPause := table.show, t.interval
	switch {
	case std.JSON:
		show = func(rates map[channelKey]rate, failed []error) error { return printRates(std.Out, rates, failed) }
	case t.channel != "":
		lines, failedBefore := 0, 0
		show = func(rates map[channelKey]rate, failed []error) error {
			lines++
			if len(failed) > 0 && len(failed) != failedBefore { // on standard error, because scripts read the columns
				fmt.Fprintln(std.Err, "not counted:", errors.Join(failed...))
			}
			failedBefore = len(failed)
			return printLine(std.Out, lines, rates[channelKey{t.topic, t.channel}])
		}
	case table.live:
		firstPause = min(firstPause, firstInterval)
	}
	return t.loop(ctx, c, firstPause, show)
}

// loop polls the nodes' counters and shows the rates between polls, until ctx ends or --count is reached. The first
// interval has its own length, so that a live table can appear quickly.
func (t *statTool) loop(ctx context.Context, c *cluster.Cluster, firstPause time.Duration, show func(map[channelKey]rate, []error) error) error {
	query := admin.Params("topic", t.topic, "channel", t.channel)
	tick := time.NewTicker(firstPause)
	defer tick.Stop()
	var m meter
	for polls := 0; ; polls++ {
		var traffic admin.Traffic
		err := c.View(ctx, "/traffic", query, &traffic)
		rates := m.measure(&traffic, time.Now())
		failed := slices.DeleteFunc(c.Missing(ctx, traffic.Coverage), leftEmpty)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case traffic.Asked > 0 && len(traffic.Flows) == 0: // no node has answered
			return errors.Join(failed...)
		}
		if _, found := rates[channelKey{t.topic, t.channel}]; t.channel != "" && !found {
			return fmt.Errorf("failed to find channel(%s) in stats metadata for topic(%s)", t.channel, t.topic)
		}
		failed = append(failed, cli.Map(traffic.Uncounted.Warnings(), errors.New)...)
		if polls > 0 { // the first answer is the base
			if err := show(rates, failed); err != nil {
				return err
			}
		}
		if t.count > 0 && polls >= t.count {
			return nil
		}
		if polls == 1 {
			tick.Reset(t.interval)
		}
		if !sleep.Until(ctx, tick.C) {
			return nil
		}
	}
}

// leftEmpty reports whether a missing node holds nothing.
func leftEmpty(err error) bool {
	a, _ := errors.AsType[cluster.Absent](err)
	return a.Empty
}

// rate holds the counters of a channel or topic, and its rates in an interval.
type rate struct {
	counters
	In  float64 `json:"ingress_per_second"`
	Out float64 `json:"egress_per_second"`
}

// meter compares the counters of each node with its earlier ones, so that a node that starts or stops does not look like traffic.
type meter struct {
	at   time.Time
	last map[string]map[channelKey]admin.Flow
}

// measure returns the counters of each topic and channel, and their rates since the last call. It computes rates node
// by node, so that a node that starts or stops does not look like traffic.
func (m *meter) measure(traffic *admin.Traffic, now time.Time) map[channelKey]rate {
	all := map[channelKey]rate{}
	for _, t := range traffic.Topics {
		all[channelKey{t.Name, ""}] = rate{counters: topicCounters(&t)}
	}
	for _, c := range traffic.Channels {
		all[channelKey{c.Topic, c.Name}] = rate{counters: channelCounters(&c)}
	}
	next := map[string]map[channelKey]admin.Flow{}
	elapsed := now.Sub(m.at)
	for node, flows := range traffic.Flows {
		next[node] = map[channelKey]admin.Flow{}
		for _, flow := range flows {
			key := channelKey{flow.Topic, flow.Channel}
			next[node][key] = flow
			r := all[key]
			if before, known := m.last[node]; known {
				in, out := trafficBetween(before[key], flow)
				r.In += cli.PerSecond(in, elapsed)
				r.Out += cli.PerSecond(out, elapsed)
			}
			all[key] = r
		}
	}
	m.at, m.last = now, next
	return all
}

// trafficBetween returns the messages that came in and went out. A counter below its earlier value means that the node was restarted.
func trafficBetween(before, now admin.Flow) (in, out int64) {
	if now.Messages < before.Messages {
		before = admin.Flow{}
	}
	in = now.Messages - before.Messages
	return in, max(0, in-(now.Depth-before.Depth))
}

// StatRow is a channel in JSON, or a topic where there is no channel.
type StatRow struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel,omitempty"`
	rate
}

// printRates prints an object for an interval.
func printRates(out io.Writer, rates map[channelKey]rate, failed []error) error {
	rows := cli.Map(sortedChannelKeys(rates), func(k channelKey) StatRow { return StatRow{k.topic, k.channel, rates[k]} })
	errs := cli.Map(failed, error.Error)
	return cli.PrintJSON(out, map[string]any{"time": time.Now().UTC().Format(time.RFC3339Nano), "rows": rows, "errors": errs})
}

// headerEvery is the number of polls between headers. The first poll prints no line.
const headerEvery = 25

// printLine prints the line of an interval in the columns of nsq_stat.
func printLine(out io.Writer, line int, r rate) error {
	if line%headerEvery == 0 || line == 1 {
		fmt.Fprintf(out, "%s+%s+%s\n", "------rate------", "----------------depth----------------", "--------------metadata---------------")
		fmt.Fprintf(out, "%7s %7s | %7s %7s %7s %5s %5s | %7s %7s %12s %7s\n",
			"ingress", "egress", "total", "mem", "disk", "inflt", "def", "req", "t-o", "msgs", "clients")
	}
	_, err := fmt.Fprintf(out, "%7d %7d | %7d %7d %7d %5d %5d | %7d %7d %12d %7d\n",
		int64(r.In), int64(r.Out), r.Depth, r.Depth-r.Backend, r.Backend, r.InFlight, r.Deferred,
		r.Requeued, r.TimedOut, r.Messages, r.Clients)
	return err
}

// statTable shows all topics and channels. On a terminal it redraws in place.
type statTable struct {
	out   io.Writer
	live  bool
	top   int
	paint cli.Paint
	drawn int // lines on the screen
}

// busyDepth is the depth at which a row is highlighted.
const busyDepth = 10_000

// show prints the table of one interval. On a terminal it overwrites the previous table.
func (s *statTable) show(rates map[channelKey]rate, failed []error) error {
	keys, leftOut := s.busiestRows(rates)
	t := &cli.Table{Head: []string{"TOPIC", "CHANNEL", " IN/S", " OUT/S", " DEPTH", " DISK", " INFLT", " DEF", " REQ", " T-O", " CONSUMERS", "STATE"}}
	for i, key := range keys {
		r := rates[key]
		name := key.topic
		if i > 0 && key.topic == keys[i-1].topic {
			name = ""
		}
		depth := cli.Grouped(r.Depth)
		if r.Depth >= busyDepth {
			depth = s.paint.Warn(depth)
		}
		t.Add(name, key.channel, int64(r.In+0.5), int64(r.Out+0.5), depth, r.Backend, r.InFlight, r.Deferred, r.Requeued, r.TimedOut,
			r.Clients, r.state(s.paint))
	}
	var frame bytes.Buffer
	if s.live {
		cli.Steer(s.out, "\x1b[?7l") // turn off line wrapping, which would break the line count
		defer cli.Steer(s.out, "\x1b[?7h")
	}
	switch {
	case s.live && s.drawn > 0: // back to where the last table began
		cli.Steer(s.out, fmt.Sprintf("\x1b[%dA\x1b[J", s.drawn))
	case s.drawn > 0:
		frame.WriteByte('\n')
	}
	if len(keys) > 0 {
		t.Print(&frame, s.paint)
	} else {
		frame.WriteString("no topic yet\n")
	}
	if leftOut > 0 {
		fmt.Fprintf(&frame, "... and %s that are quieter (--top=0 shows all)\n", cli.Plural(int64(leftOut), "row"))
	}
	for _, err := range failed {
		fmt.Fprintln(&frame, s.paint.Bad(err.Error()))
	}
	s.drawn = bytes.Count(frame.Bytes(), newline)
	_, err := s.out.Write(frame.Bytes())
	return err
}

// busiestRows returns the busiest rows that fit, sorted by name.
func (s *statTable) busiestRows(rates map[channelKey]rate) (keys []channelKey, leftOut int) {
	keys = sortedChannelKeys(rates)
	if !s.live || s.top == 0 || len(keys) <= s.top {
		return keys, 0
	}
	slices.SortStableFunc(keys, func(a, b channelKey) int {
		x, y := rates[a], rates[b]
		return cmp.Or(cmp.Compare(y.In+y.Out, x.In+x.Out), cmp.Compare(y.Depth, x.Depth))
	})
	leftOut = len(keys) - s.top
	keys = keys[:s.top]
	slices.SortFunc(keys, channelKey.compare)
	return keys, leftOut
}
