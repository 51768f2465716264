package sim

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

var (
	firstSeed  = flag.Uint64("seed", 0, "TestSearch begins with this seed; 0 is any")
	searchTime = flag.Duration("search", 0, "how long TestSearch tries seeds; it tries at least one")
	like       = flag.String("like", "", "TestSearch tries only the plans that contain all these words, such as \"replicas= zones=\"")
	shrinkTime = flag.Duration("shrink", time.Minute, "how long TestSearch cuts down a plan that fails")
	scripts    = flag.String("scripts", "testdata/*.txt", "the files that TestScripts runs")
	runs       = flag.Int("runs", 1, "how often each script and fixed seed runs; every run has to pass")
	traced     = flag.Bool("trace", false, "print steps, calls, deliveries and the logs of the nodes")
)

func TestMain(m *testing.M) {
	os.Setenv("GOGC", "400") // so that the nodes leave the collector of the process alone
	debug.SetGCPercent(400)
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(1) // the runs of a script are then more alike, so what a search finds is likelier to come again
	}
	os.Exit(m.Run())
}

// result is what came of a run. Its promise is empty unless the run has broken one.
type result struct {
	script       Script
	promise, how string
	trace        *locked.Buffer // every run keeps one, because a rare failure may not come again
}

func try(t *testing.T, script Script) result { return tryAndCheck(t, script, func(*world) {}) }

func tryAndCheck(t *testing.T, script Script, check func(*world)) result {
	r := result{script: script, trace: new(locked.Buffer)}
	var to io.Writer = r.trace
	if *traced {
		to = io.MultiWriter(to, os.Stdout)
	}
	b, shares := runAndCheck(t, script, to, check)
	judged.Add(shares)
	if b != nil {
		r.promise, r.how = b.Promise, b.String()
	}
	return r
}

// save writes the trace to a file that outlasts the test, and the script beside it, as NAME.txt. It returns
// the trace's path, and on a further line the command that runs the script again.
func (r result) save(t *testing.T) string {
	name := regexp.MustCompile(`\W+`).ReplaceAllString(filepath.Base(t.Name()), "-") // for the shell
	file, err := os.CreateTemp("", "nsqmesh-"+name+"-*.trace")
	if err != nil {
		t.Fatal(err)
	}
	_, err = file.WriteString(r.trace.String())
	script := strings.TrimSuffix(file.Name(), ".trace") + ".txt"
	scriptErr := os.WriteFile(script, []byte(r.script.String()), 0o600)
	if err := errors.Join(err, file.Close(), scriptErr); err != nil {
		t.Fatal(err)
	}
	return file.Name() + "\n# run it again: " + replayCommand(script)
}

// replayCommand returns the command that runs the script in a file, with the seeded fault of this process, if any.
func replayCommand(script string) string {
	command := fmt.Sprintf("make sim-replay SCRIPT='%s'", script)
	if fault := os.Getenv(seeded.Variable); fault != "" {
		return seeded.Variable + "=" + fault + " " + command
	}
	return command
}

// holds fails a test if any run of a script breaks a promise.
func holds(t *testing.T, script Script) { holdsWith(t, script, func(*world) {}) }

// holdsWith is holds with a further check before the ending.
func holdsWith(t *testing.T, script Script, check func(*world)) {
	var failures []result
	for range *runs {
		if f := tryAndCheck(t, script, check); f.promise != "" {
			failures = append(failures, f)
			t.Log(f.how)
		}
	}
	if len(failures) > 0 {
		t.Errorf("%d of %d runs failed; the trace of the first is in %s\n%v", len(failures), *runs, failures[0].save(t), script)
	}
}

func readScript(t *testing.T, file string) (_ Script, text []byte) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	script, err := Parse(string(text))
	if err != nil {
		t.Fatal(err)
	}
	return script, text
}

func TestScripts(t *testing.T) {
	long(t)
	runScripts(t, *scripts)
}

// long leaves a test to make check, which runs this package with its invariants.
func long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("takes long: make sim-fixed runs it")
	}
}

func runScripts(t *testing.T, pattern string) {
	files, _ := filepath.Glob(pattern)
	if len(files) == 0 {
		t.Fatalf("no files match %s", pattern)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			script, text := readScript(t, file)
			if bytes.Contains(text, []byte("\n# fails: ")) && *runs == 1 {
				t.Skip("it shows a fault that is not mended yet; -runs=20 runs it")
			}
			holds(t, script)
		})
	}
}

// TestFixedSeeds runs plans that seeds once drew. They are stored, because each change of the planner gives a seed
// another plan, which may be slow or meet a rare fault.
func TestFixedSeeds(t *testing.T) {
	if testing.Short() {
		runScripts(t, "testdata/plans/short-*.txt")
	} else {
		runScripts(t, "testdata/plans/*.txt")
	}
}

// TestSearch tries seeds for as long as it is told, and prints a short script for each that fails. It only counts the known
// misjudgements of workers, and fails if they have become more frequent.
func TestSearch(t *testing.T) {
	if *searchTime == 0 && *firstSeed == 0 {
		t.Skip("needs -search or -seed")
	}
	if *firstSeed == 0 {
		*firstSeed = 1 + rand.Uint64N(1e12) // searches that run side by side do not meet
	}
	var searched time.Duration
	var known misjudgements
	tried, failed := 0, 0
	for seed := *firstSeed; tried == 0 || searched < *searchTime; seed++ {
		script := Plan(seed)
		if text := script.String(); slices.ContainsFunc(strings.Fields(*like), func(word string) bool { return !strings.Contains(text, word) }) {
			if tried == 0 && seed-*firstSeed > 100_000 {
				t.Fatalf("no plan is like %q", *like)
			}
			continue
		}
		before := tried
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			tried++
			began := time.Now()
			f := try(t, script)
			searched += time.Since(began)
			if known.add(f); f.promise == model.Misjudged {
				t.Logf("the trace is in %s\n# %s", f.save(t), f.how)
			}
			if !f.failsSearch() {
				return
			}
			failed++
			// Saved first, because the failure may never come again, and cutting down may be interrupted.
			t.Errorf("found after %v and %d seeds; the trace is in %s\n# %s", searched.Round(time.Second), tried, f.save(t), f.how)
			if short, cameAgain := cutDown(t, f); cameAgain {
				t.Logf("cut down; that trace is in %s\n# %s\n# fails: %s\n%v", short.save(t), short.how, short.promise, short.script)
			} else {
				t.Logf("not cut down, because it was not seen again\n# fails: %s\n%v", f.promise, script)
			}
		})
		if tried == before { // as with -failfast after a failure
			break
		}
	}
	t.Logf("%d of %d seeds failed in %v, from %d on", failed, tried, searched.Round(time.Second), *firstSeed)
	if t.Log(known); known.tooMany() {
		t.Error("workers are misjudged more often than the known causes explain")
	}
	if invariants.On && tried > 1 {
		sumUp(t, tried >= wholeSearch && *like == "")
	}
}

// cutDown shrinks the script of a run that has broken a promise, for at most shrinkTime. It returns the last run that has
// broken it again, if any has.
func cutDown(t *testing.T, failed result) (last result, cameAgain bool) {
	end := time.Now().Add(*shrinkTime)
	// repeat returns the number of the first of some runs that breaks the same promise, or 0.
	repeat := func(script Script, runs int) int {
		for run := 1; run <= runs && time.Now().Before(end); run++ {
			if r := try(t, script); r.promise == failed.promise {
				last = r
				return run
			}
		}
		return 0
	}
	if failed.promise == Stalled { // every stall leaves a mesh in memory
		return last, false
	}
	first, second := repeat(failed.script, 20), repeat(failed.script, 20)
	if first > 0 && second > 0 {
		Shrink(failed.script, func(less Script) bool { return repeat(less, first+second-1) > 0 }) // a rare failure needs more runs
	}
	return last, first+second > 0
}
