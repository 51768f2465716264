package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// unit is a case, or several that share their servers and so run one after another.
type unit struct {
	settings
	cases []*testCase
}

type result struct {
	*runner
	fail *failure
}

// group divides cases into units.
func group(cfg settings, cases []*testCase) (units []unit) {
	for _, c := range cases {
		i := slices.IndexFunc(units, func(u unit) bool { return c.share != "" && u.cases[0].share == c.share && u.cases[0].file == c.file })
		if i < 0 {
			i, units = len(units), append(units, unit{settings: cfg})
		}
		units[i].cases = append(units[i].cases, c)
	}
	return units
}

func (u unit) run(verbose bool) (results []result) {
	st, err := newStage()
	if err != nil {
		fatal("%v", err)
	}
	defer st.cleanup(u.keep)
	for _, c := range u.cases {
		r, f := u.settings.run(c, st)
		results = append(results, result{r, f})
		if verbose {
			fmt.Printf("%-4s %6.2fs  %s %s\n", map[bool]string{true: "ok", false: "FAIL"}[f == nil], time.Since(r.began).Seconds(), u.target.name, c.name)
		}
	}
	return results
}

// runAll runs units at the same time, the slow ones first.
func runAll(units []unit, jobs int, verbose bool) []result {
	results := make([][]result, len(units))
	slots := make(chan struct{}, jobs)
	var running sync.WaitGroup
	for _, slow := range []bool{true, false} {
		for i, u := range units {
			if u.cases[0].tags["slow"] == slow {
				nodes := min(1+u.target.peers, jobs)
				for range nodes {
					slots <- struct{}{}
				}
				running.Go(func() {
					results[i] = u.run(verbose)
					for range nodes {
						<-slots
					}
				})
			}
		}
	}
	running.Wait()
	return slices.Concat(results...)
}

// report prints the failures, and then a line for each target.
func report(targets []target, results []result, verbose bool) (anyFailed bool) {
	passed, failed := map[string]int{}, map[string]int{}
	for _, x := range results {
		if x.fail == nil {
			passed[x.target.name]++
		} else {
			failed[x.target.name]++
			x.printFailure(verbose)
		}
	}
	for _, t := range targets {
		fmt.Printf("%s: %d passed, %d failed\n", t.name, passed[t.name], failed[t.name])
	}
	return len(failed) > 0
}

func (x result) printFailure(verbose bool) {
	const shown = 12 // lines of the transcript
	indented := func(indent string, lines []string) {
		for _, l := range lines {
			fmt.Println(indent + l)
		}
	}
	fmt.Printf("\nFAIL %s %s  (%s:%d)\n", x.target.name, x.c.name, x.c.file.path, x.c.first.no+1)
	indented("  ", x.c.about)
	fmt.Printf("  line %d: %s\n", x.fail.no+1, x.fail.step)
	indented("    ", x.fail.detail)
	fmt.Println("  transcript:")
	lines := x.transcript
	if !verbose && len(lines) > shown {
		fmt.Printf("    ... %d earlier lines, which -v shows\n", len(lines)-shown)
		lines = lines[len(lines)-shown:]
	}
	indented("    ", lines)
	fmt.Println()
}

// saveRecordings writes the expectations that have been recorded into their files.
func saveRecordings(results []result) error {
	edits := map[*caseFile]map[int][]string{}
	for _, x := range results {
		if f := x.c.file; x.fail == nil && len(x.repl) > 0 {
			if edits[f] == nil {
				edits[f] = map[int][]string{}
			}
			maps.Copy(edits[f], x.repl)
		}
	}
	for f, replaced := range edits {
		var out []string
		for i, l := range f.lines {
			if lines, ok := replaced[i]; ok {
				out = append(out, lines...)
			} else {
				out = append(out, l)
			}
		}
		if err := os.WriteFile(f.path, []byte(strings.Join(out, "\n")+"\n"), 0o644); err != nil {
			return err
		}
		fmt.Println("rewrote", f.path)
	}
	return nil
}
