package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// config holds the settings of a run.
type config struct {
	bin     string
	seeded  string // bin built with -tags=seeded, which has seeded bugs and a clock that can be set
	other   string // another version of it
	nodes   int
	load    time.Duration
	gap     time.Duration // between faults
	seed    uint64
	faults  []string
	setting string
	rate    int // messages a second, all producers together
	bulk    bool
	dir     string
	env     []string // added to the environment of the nodes
	keyFile string   // keys of gossip, if it is encrypted
	quiet   bool
	liar    bool          // disks report successful fsyncs of journals without syncing
	equal   time.Duration // how long nodes may take to converge
	drain   time.Duration // how long consumers may take for the remaining messages
}

func main() {
	cfg, err := parse(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "torture:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if inside, err := enterHub(ctx, cfg); err != nil || inside {
		end(err)
	}
	verdict, err := run(ctx, cfg)
	if err != nil {
		end(err)
	}
	verdict.print(os.Stdout)
	if !verdict.good() {
		os.Exit(1)
	}
}

func end(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "torture:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func parse(args []string) (config, error) {
	var c config
	flags := flag.NewFlagSet("torture", flag.ContinueOnError)
	flags.StringVar(&c.bin, "bin", "bin/nsqmesh", "the `program` whose nodes are tortured")
	flags.StringVar(&c.seeded, "seeded", "", "the same `program` built with -tags=seeded, which the nodes run for the fault clock")
	flags.StringVar(&c.other, "other", "", "another version of the `program`, which all nodes run for a while (fault upgrade); with no other fault they begin with it")
	flags.IntVar(&c.nodes, "nodes", 3, "how many nodes, 2 to 9")
	seconds := flags.Int("seconds", 60, "how long faults strike")
	flags.DurationVar(&c.gap, "gap", 600*time.Millisecond, "time between faults, on average")
	flags.DurationVar(&c.drain, "drain", 90*time.Second, "how long consumers may take for the remaining messages in the end")
	flags.Uint64Var(&c.seed, "seed", 0, "seed for the plan of faults; 0 picks one and prints it")
	names := flags.String("faults", "all", "all, none, or some of: "+strings.Join(faultNames(), ","))
	flags.StringVar(&c.setting, "setting", "default", "how the nodes keep messages: "+strings.Join(settingNames(), ", "))
	flags.IntVar(&c.rate, "rate", 1500, "messages a second, all producers together")
	flags.BoolVar(&c.bulk, "bulk", false, "publish as many more messages as the nodes take, in batches, and count those that are lost")
	flags.StringVar(&c.dir, "dir", "", "where data and logs of the nodes go and stay; a temporary folder otherwise, kept if the check fails")
	flags.BoolVar(&c.quiet, "quiet", false, "print only the results")
	if err := flags.Parse(args); err != nil {
		return c, err
	}
	c.equal = 20 * time.Second
	c.load = time.Duration(*seconds) * time.Second
	if c.seed == 0 {
		c.seed = rand.Uint64N(1 << 32)
	}
	return c, c.check(*names)
}

func (c *config) check(names string) error {
	switch names {
	case "all":
		c.faults = faultNames()
	case "none":
	default:
		c.faults = strings.Split(names, ",")
	}
	for _, name := range c.faults {
		if !slices.Contains(faultNames(), name) {
			return fmt.Errorf("there is no fault %q", name)
		}
	}
	if _, ok := settings[c.setting]; !ok {
		return fmt.Errorf("there is no setting %q", c.setting)
	}
	if c.nodes < 2 || c.nodes > 9 || c.load < time.Second || c.rate < 1 || c.gap < time.Millisecond {
		return fmt.Errorf("-nodes must be 2 to 9, -seconds and -rate at least 1, -gap at least 1ms")
	}
	return nil
}

func (c *config) logf(format string, args ...any) {
	if !c.quiet {
		fmt.Printf("%s "+format+"\n", append([]any{time.Now().Format("15:04:05.000")}, args...)...)
	}
}
