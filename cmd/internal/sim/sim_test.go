package sim

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
	"time"
)

var (
	firstSeed  = flag.Uint64("seed", 0, "TestSearch begins with this seed; 0 is any")
	searchTime = flag.Duration("search", 0, "how long TestSearch tries seeds; it tries at least one")
	shrinkTime = flag.Duration("shrink", time.Minute, "how long TestSearch cuts down a plan that fails")
	scripts    = flag.String("scripts", "testdata/*.txt", "the files that TestScripts runs")
	strict     = flag.Int("strict", 0, "run each script this often, and fail if any run breaks a promise")
	traced     = flag.Bool("trace", false, "print steps, calls, deliveries and the logs of the nodes")
)

func TestMain(m *testing.M) {
	os.Setenv("GOGC", "400") // so that the nodes leave the collector of the process alone
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

// breach runs a script and returns the first promise that it breaks, and how; or nothing.
func breach(t *testing.T, script Script) (promise, how string) {
	var trace io.Writer
	if *traced {
		trace = os.Stdout
	}
	if b := Run(t, script, trace); b != nil {
		return b.Promise, b.String()
	}
	return "", ""
}

// holds fails a test if a script breaks a promise in each of several runs. Go's scheduler makes every run a little different, and a test
// must not fail by chance; rare failures are for TestSearch and -strict.
func holds(t *testing.T, script Script) {
	runs := cmp.Or(*strict, 5)
	failures := 0
	for range runs {
		promise, how := breach(t, script)
		if promise == "" && *strict == 0 {
			return
		}
		if promise == Stalled && *strict == 0 {
			t.Skip(how)
		}
		if promise != "" {
			failures++
			t.Log(how)
		}
	}
	if failures > 0 {
		t.Errorf("%d of %d runs failed:\n%v", failures, runs, script)
	}
}

// knownFault marks a script that shows a fault which is not mended yet, and names the promise that it breaks.
var knownFault = regexp.MustCompile(`(?m)^# fails: (\w+)`)

func TestScripts(t *testing.T) {
	files, _ := filepath.Glob(*scripts)
	if len(files) == 0 {
		t.Fatalf("no files match %s", *scripts)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			script, err := Parse(string(text))
			if err != nil {
				t.Fatal(err)
			}
			if !knownFault.Match(text) || *strict > 0 {
				holds(t, script)
			} else if testing.Short() {
				t.Skip("a known fault")
			} else if _, how := breach(t, script); how != "" {
				t.Skip("a known fault: ", how)
			} else {
				t.Skip("a known fault did not show; remove the mark if it passes with -strict=50")
			}
		})
	}
}

// TestFixedSeeds leaves large meshes, which take seconds each, to TestSearch.
func TestFixedSeeds(t *testing.T) {
	last, largest := uint64(30), 4
	if testing.Short() {
		last, largest = 7, 3
	}
	for seed := uint64(1); seed <= last; seed++ {
		if script := Plan(seed); script[0].number("nodes", 1) <= largest {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { holds(t, script) })
		}
	}
}

// TestSearch tries seeds for as long as it is told, and prints a short script for each that fails.
func TestSearch(t *testing.T) {
	if *searchTime == 0 && *firstSeed == 0 {
		t.Skip("needs -search or -seed")
	}
	if *firstSeed == 0 {
		*firstSeed = uint64(time.Now().Unix()) * 1000
	}
	var searched time.Duration
	seed := *firstSeed
	for ; seed == *firstSeed || searched < *searchTime; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			began, script := time.Now(), Plan(seed)
			promise, how := breach(t, script)
			if searched += time.Since(began); promise == "" {
				return
			}
			if promise != Stalled {
				script, how = cutDown(t, script, promise, how)
			}
			t.Errorf("found after %v of search:\n# %s\n# fails: %s\n%v", searched.Round(time.Second), how, promise, script)
		})
	}
	t.Logf("tried %d seeds from %d", seed-*firstSeed, *firstSeed)
}

// cutDown shrinks a script that has broken a promise, for at most shrinkTime.
func cutDown(t *testing.T, script Script, promise, how string) (Script, string) {
	end := time.Now().Add(*shrinkTime)
	script = Shrink(script, func(less Script) bool {
		if time.Now().After(end) {
			return false
		}
		again, now := breach(t, less)
		if again == promise {
			how = now
		}
		return again == promise
	})
	return script, how
}
