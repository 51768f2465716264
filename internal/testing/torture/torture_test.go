package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// buildPrograms builds nsqmesh, its seeded build and this program, once.
var buildPrograms = sync.OnceValue(func() (err error) {
	if programs, err = os.MkdirTemp("", "torture"); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"-C", "../../../cmd/nsqmesh", "-o", filepath.Join(programs, "nsqmesh")},
		{"-C", "../../../cmd/nsqmesh", "-tags=invariants,seeded", "-o", filepath.Join(programs, "seeded")}, // as for the simulation
		{"-o", filepath.Join(programs, "torture")},
	} {
		if out, err := exec.Command("go", slices.Concat([]string{"build"}, args, []string{"-ldflags=-s -w"})...).CombinedOutput(); err != nil {
			return fmt.Errorf("build %v: %w: %s", args, err, out)
		}
	}
	return nil
})

var programs string // the directory that buildPrograms fills

func TestMain(m *testing.M) {
	testkit.DisableResultCache()
	status := m.Run()
	_ = os.RemoveAll(programs)
	os.Exit(status)
}

func program(t *testing.T, name string) string {
	t.Helper()
	if err := buildPrograms(); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(programs, name)
}

func runTorture(t *testing.T, cfg config) *verdict {
	t.Helper()
	cfg.nodes, cfg.quiet, cfg.dir = 3, true, t.TempDir()
	cfg.rate, cfg.gap = cmp.Or(cfg.rate, 500), cmp.Or(cfg.gap, 600*time.Millisecond)
	if cfg.equal == 0 {
		cfg.equal = 30 * time.Second
	}
	if cfg.drain == 0 {
		cfg.drain = 90 * time.Second
	}
	v, err := run(t.Context(), cfg)
	if errors.Is(err, errDisagree) && slices.Contains(cfg.env, seeded.Variable+"="+string(seeded.LoseDelta)) { // it may strike that early
		return &verdict{violations: []string{err.Error()}}
	}
	if err != nil {
		t.Fatal(err)
	}
	var table strings.Builder
	v.print(&table)
	t.Log(&table)
	return v
}

func TestNodesKeepTheirGuarantees(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long: make check runs it")
	}
	bin := program(t, "nsqmesh")
	for setting, faults := range map[string][]string{
		"memory":  {"kill", "pause", "restart", "garbage", "slow"},
		"files":   {"kill", "restart"},
		"disk":    {"kill", "damage"},
		"default": {"kill", "powercut", "restart"},
		"relay":   {"kill", "pause", "operator"},
		"retain":  {"kill", "restart", "operator"},
		"keys":    {"kill", "pause", "restart"},
	} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			if v := runTorture(t, config{bin: bin, setting: setting, faults: faults, seed: 3, load: 6 * time.Second,
				bulk: setting == "default"}); !v.good() {
				t.Error(v.violations[0])
			}
		})
	}
}

// This runs the command itself, including the faults that need root and namespaces where those are available.
func TestCommandPassesWithAllFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long: make check runs it")
	}
	t.Parallel()
	out, err := exec.Command(program(t, "torture"), "-bin="+program(t, "nsqmesh"), "-seeded="+program(t, "seeded"), "-seconds=8", "-setting=mixed", "-rate=500", "-seed=4", "-dir="+t.TempDir()).CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
}

// The suite must detect nodes that break a guarantee on purpose, or a passing run would prove nothing.
func TestSeededBugsAreDetected(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long: make check runs it")
	}
	bin := program(t, "seeded")
	for fault, want := range map[seeded.Fault]string{
		seeded.AckBeforeAppend: "messages lost",
		seeded.ForgetFinish:    "again: ",
		seeded.DropDeferred:    "messages lost",
		seeded.LoseDelta:       "nodes still disagree",
		seeded.SkipFlush:       "messages lost",
		seeded.DeferByWall:     "early: ",
		seeded.SkipApply:       "not linearizable",
		seeded.FinishRelayed:   "messages lost",
		seeded.SkipSync:        "messages lost",
		seeded.OneCopy:         "messages lost",
		seeded.ForgetRetained:  "history: ",
		seeded.StoreLocally:    "key-",
		"upgrade":              "messages lost", // to a node that keeps nothing at a stop
		"a disk that lies":     "messages lost", // under a correct node
	} {
		t.Run(string(fault), func(t *testing.T) {
			t.Parallel()
			cfg := config{bin: bin, setting: "memory", seed: 3, load: 4 * time.Second, env: []string{seeded.Variable + "=" + string(fault)}}
			if fault == seeded.LoseDelta {
				cfg.equal = 3 * time.Second
			}
			switch fault {
			case seeded.AckBeforeAppend:
				cfg.setting, cfg.faults = "default", []string{"kill"}
			case seeded.OneCopy:
				cfg.setting, cfg.faults = "replicas", []string{"wipe"}
			case seeded.StoreLocally:
				cfg.setting = "keys"
			case seeded.ForgetRetained:
				cfg.setting = "retain"
			case seeded.SkipSync:
				if os.Geteuid() != 0 {
					t.Skip("it needs root")
				}
				cfg.setting, cfg.faults = "default", []string{"powercut"}
			case "upgrade":
				cfg.bin, cfg.other, cfg.faults = program(t, "nsqmesh"), bin, []string{"upgrade"}
				cfg.env = []string{seeded.Variable + "=" + string(seeded.SkipFlush)}
			case seeded.FinishRelayed:
				cfg.setting, cfg.faults = "relay", []string{"kill"}
			case "a disk that lies":
				if os.Geteuid() != 0 {
					t.Skip("it needs root")
				}
				cfg.setting, cfg.faults, cfg.liar = "default", []string{"powercut"}, true
			case seeded.DropDeferred, seeded.SkipFlush:
				cfg.faults = []string{"restart"}
			case seeded.SkipApply:
				cfg.setting = "raft"
			case seeded.DeferByWall:
				cfg.faults, cfg.seeded, cfg.drain = []string{"clock"}, bin, 5*time.Second
			}
			const tries = 10 // a busy machine may give a node too little to do for its fault to show
			for range tries {
				cfg.seed++
				if v := runTorture(t, cfg); !v.good() && strings.Contains(strings.Join(v.violations, "\n"), want) {
					return
				}
			}
			t.Errorf("none of %d runs reported a violation with %q", tries, want)
		})
	}
}

// The check runs on a handwritten ledger, without any node.
func TestKillsLoseOnlyWhatDiskQueuesHaveInMemory(t *testing.T) {
	for name, c := range map[string]struct {
		setting     string
		lost, kills int
		want        string
	}{
		"without a kill":      {"files", 1, 0, "messages lost, such as m0"},
		"a few by a kill":     {"files", 10, 1, ""},
		"many by a kill":      {"files", 2000, 1, "2000 messages lost from the disk queues"},
		"many of memory only": {"memory", 2000, 1, ""},
		"a durable one":       {"disk", 1, 1, "messages lost, such as m0"},
	} {
		t.Run(name, func(t *testing.T) {
			run := &torture{cfg: &config{setting: c.setting, nodes: 2}, ledger: newLedger(2, settings[c.setting])}
			_, end := run.ledger.publish(0, 0, c.lost, 0, func() int { return 0 })
			end(model.OK, "OK")
			for range c.kills {
				run.ledger.down(&node{}, model.Kill)
			}
			v := &verdict{run: run, equal: true, healed: -1}
			v.check()
			if got := strings.Join(v.violations, "\n"); !strings.Contains(got, c.want) || (c.want == "") != (got == "") {
				t.Errorf("got verdict %q, want %q", got, c.want)
			}
		})
	}
}

func TestMessagesOfAJournalWithoutLeaderAreNotCalledLost(t *testing.T) {
	run := &torture{cfg: &config{setting: "replicas", nodes: 3}, ledger: newLedger(3, settings["replicas"])}
	_, end := run.ledger.publish(0, 0, 1, 0, func() int { return 0 })
	end(model.OK, "OK")
	v := &verdict{run: run, equal: true, healed: -1, left: []string{"journal 1 has no leader"}}
	v.check()
	if got := strings.Join(v.violations, "\n"); !strings.Contains(got, "messages undelivered") || strings.Contains(got, "lost") {
		t.Errorf("got verdict %q, want undelivered messages and no lost ones", got)
	}
}

func TestNodeThatFailsToJoinIsNotLeftRunning(t *testing.T) {
	settings["one channel"] = setting{flags: []string{"--max-topic-channels=1"}}
	defer delete(settings, "one channel")
	run := &torture{cfg: &config{bin: program(t, "nsqmesh"), setting: "one channel", dir: t.TempDir()}}
	defer run.end()
	if _, err := run.add(); !strings.Contains(fmt.Sprint(err), "create a channel") || run.created[0].running() {
		t.Errorf("got %v, want a refused channel and an ended process", err)
	}
}

func TestNoNodeJoinsDuringARotationOfKeys(t *testing.T) {
	run := &torture{cfg: &config{dir: os.DevNull}} // a join fails at once
	rotation, joined := run.resourceLock(faultNamed("keys").alone), make(chan error, 1)
	rotation.Lock()
	defer rotation.Unlock()
	go func() { joined <- strikeJoin(run, t.Context(), nil, 0, nil) }()
	select {
	case <-joined:
		t.Error("the join has not waited")
	case <-time.After(100 * time.Millisecond):
	}
}

func TestARaceReportOfAnEarlierProcessFailsTheRun(t *testing.T) {
	for log, want := range map[string]string{
		"started\nstarted\n": "",
		"started\n==================\nWARNING: DATA RACE\nWrite at 0x1\n==================\nstarted\n": "node0.log reports a data race:\nWrite at 0x1\n",
	} {
		n := &node{cfg: &config{dir: t.TempDir()}}
		if err := os.WriteFile(n.logFile(), []byte(log), 0o600); err != nil {
			t.Fatal(err)
		}
		run := &torture{cfg: n.cfg, ledger: newLedger(2, settings["memory"])}
		run.ledger.oks = []time.Duration{time.Second}
		v := &verdict{run: run, equal: true}
		if v.check(); strings.Join(v.violations, "\n") != want {
			t.Errorf("got verdict %q, want %q", v.violations, want)
		}
	}
}

func TestBulkLoadIsCounted(t *testing.T) {
	for name, c := range map[string]struct {
		blow  model.Blow
		come  []int // which messages of the batch, in order
		alter bool
		want  string
	}{
		"all came":           {model.Stop, []int{0, 1, 2}, false, "3 acknowledged, 0 lost, 0 lost as may be, 0 duplicates"},
		"one came twice":     {model.Stop, []int{0, 1, 2, 1}, false, "3 acknowledged, 0 lost, 0 lost as may be, 1 duplicates"},
		"one is lost":        {model.Stop, []int{0, 2}, false, "1 messages of the bulk load are lost"},
		"one went by a kill": {model.Kill, []int{0, 2}, false, "3 acknowledged, 0 lost, 1 lost as may be, 0 duplicates"},
		"one is altered":     {model.Stop, []int{0, 1, 2}, true, "3 messages of the bulk load are not as they were sent"},
	} {
		t.Run(name, func(t *testing.T) {
			run := &torture{cfg: &config{setting: "memory", load: time.Second}, ledger: newLedger(2, settings["memory"])}
			run.ledger.down(&node{}, c.blow)
			b, v := run.newBulk(), &verdict{run: run}
			bodies := bulkBodies(0)
			b.acked[0].Store(7)
			for _, i := range c.come {
				if c.alter {
					bodies[i][100]++
				}
				b.arrive(bodies[i])
			}
			b.check(v)
			if got := v.bulk + strings.Join(v.violations, "\n"); !strings.Contains(got, c.want) {
				t.Errorf("got verdict %q, want %q", got, c.want)
			}
		})
	}
}

func TestFlagsAreValidated(t *testing.T) {
	for _, bad := range [][]string{{"-faults=nothing"}, {"-setting=x"}, {"-nodes=1"}, {"-seconds=0"}, {"-rate=0"}, {"-gap=0"}, {"-x"}} {
		if _, err := parse(bad); err == nil {
			t.Errorf("parse(%v) succeeded, want an error", bad)
		}
	}
	a, err := parse([]string{"-faults=kill,pause", "-seed=5"})
	if err != nil || len(a.faults) != 2 || a.seed != 5 {
		t.Errorf("got %+v, %v, want 2 faults and seed 5", a, err)
	}
	(&verdict{run: &torture{cfg: &a, ledger: newLedger(2, setting{})}}).print(io.Discard)
}
