package bench

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

const benchManual = `nsqmesh bench measures a server that speaks NSQ's protocol: an nsqmesh node or
a stock nsqd.

usage: nsqmesh bench pub|sub|latency|fanout|idle|lookup|httppub|create
       nsqmesh bench --compare [options] A.json B.json

    nsqmesh bench pub --pid=$(pgrep -f 'nsqmesh serve')
        publish at the maximum rate; with the server's process id, also measure
        its CPU time per message

    nsqmesh bench sub
        consume the messages that bench pub left, at the maximum rate

    nsqmesh bench latency --rate=20000 --address=mq1.example.com:4150
        how long messages take from producer to consumer at a rate that the
        server can sustain

    for i in 1 2 3; do nsqmesh bench pub --output=json; done > before.json
    ... the same with the other server or version > after.json
    nsqmesh bench --compare before.json after.json
        ratios of the medians of several rounds, which are more reliable than a
        single run on a busy machine

Scenarios (nsqmesh bench SCENARIO -h explains one):

    pub       publish at the maximum rate
    sub       consume waiting messages at the maximum rate
    latency   from producer to consumer, at a fixed rate
    fanout    publish to a topic with many channels
    idle      memory and CPU cost of idle connections
    lookup    query an nsqlookupd for topics and nodes
    httppub   publish over HTTP
    create    create topics and channels over HTTP

Ctrl-C ends a measurement early and prints the results so far. The topic
(--topic) and its remaining messages stay on the server. To delete them:
    curl -X POST 'http://127.0.0.1:4151/topic/delete?topic=bench&scope=mesh'
`

// scenario is one kind of load. To add one, write a file with its manual and functions, and list it in scenarios and benchManual.
type scenario struct {
	manual string
	load   load                                      // the defaults of its flags
	flags  func(b *bench, f *cli.Flags)              // declares its flags
	run    func(b *bench, ctx context.Context) error // generates the load until it is done or ctx ends, and records the results
}

const (
	nsqdTCP  = "127.0.0.1:4150"
	nsqdHTTP = "127.0.0.1:4151"
	lookupd  = "127.0.0.1:4161"
)

var scenarios = map[string]scenario{
	"pub": {pubManual, load{address: nsqdTCP, topic: "bench", channel: "bench", conns: 2, size: 200, batch: 200, pipeline: 8},
		(*bench).pubFlags, (*bench).pub},
	"sub": {subManual, load{address: nsqdTCP, topic: "bench", channel: "bench", conns: 2, size: 200, rdy: 2500},
		(*bench).subFlags, (*bench).sub},
	"latency": {latencyManual, load{address: nsqdTCP, topic: "bench-latency", channel: "bench", conns: 1, size: 200, rate: 20000, rdy: 2500},
		(*bench).latencyFlags, (*bench).latency}, // uses its own topic, or it would first receive the leftovers of bench pub
	"fanout": {fanoutManual, load{address: nsqdTCP, topic: "bench-fanout", channel: "bench", conns: 2, size: 200, batch: 200, pipeline: 8,
		count: 400_000, channels: 8}, (*bench).fanoutFlags, (*bench).fanout},
	"idle": {idleManual, load{address: nsqdTCP, topic: "bench-idle", channel: "bench", conns: 2000},
		(*bench).tcpFlags, (*bench).idle},
	"lookup": {lookupManual, load{address: lookupd, topic: "bench", conns: 2, lookups: cli.OneOf("all", "lookup", "topics", "nodes")},
		(*bench).lookupFlags, (*bench).lookup},
	"httppub": {httppubManual, load{address: nsqdHTTP, topic: "bench", conns: 16, size: 200, batch: 1, channels: 1},
		(*bench).httppubFlags, (*bench).httppub},
	"create": {createManual, load{address: nsqdHTTP, topic: "bench-create-", conns: 1, topics: 1000, channels: 2},
		(*bench).createFlags, (*bench).create},
}

func Command() cli.Command {
	return cli.Command{
		Name:    "bench",
		Summary: "measure a server, stock nsqds included",
		Run: func(args []string, std cli.Stdio) int {
			return cli.UntilSignal(func(ctx context.Context) int { return runBench(ctx, args, std) })
		},
		Flags: benchFlags,
		Usage: cli.UsageOf("bench", benchManual),
	}
}

func runBench(ctx context.Context, args []string, std cli.Stdio) int {
	if len(args) > 0 {
		if s, ok := scenarios[args[0]]; ok {
			return cli.RunTool(ctx, "bench "+args[0], s.manual, newBench(args[0]), args[1:], std)
		}
	}
	return cli.RunTool(ctx, "bench", benchManual, compare, args, std)
}

// benchFlags returns the flags of all scenarios, for shell completion.
func benchFlags() *flag.FlagSet {
	all := cli.NewFlags("bench", compare).FlagSet
	for name := range scenarios {
		cli.NewFlags(name, newBench(name)).VisitAll(func(f *flag.Flag) {
			if all.Lookup(f.Name) == nil {
				all.Var(f.Value, f.Name, f.Usage)
			}
		})
	}
	return all
}

// noScenario returns the usage error for words that do not begin with a scenario.
func noScenario(words []string) error {
	known := slices.Sorted(maps.Keys(scenarios))
	if len(words) == 0 {
		return cli.WrongUsage("which scenario? %s", strings.Join(known, ", "))
	}
	if slices.Contains(known, words[0]) {
		return cli.WrongUsage("the scenario comes first: nsqmesh bench %s [options]", words[0])
	}
	hint := ""
	if near, ok := cli.Nearest(words[0], known); ok {
		hint = fmt.Sprintf(" (did you mean %s?)", near)
	}
	return cli.WrongUsage("unknown scenario %q%s", words[0], hint)
}
