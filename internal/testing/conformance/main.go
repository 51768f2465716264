// Command conformance replays recorded conversations with stock nsqd and nsqlookupd against nsqmesh, or records them from the stock
// daemons. See README.md.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// differences lists, in a table, the cases that a target need not pass.
const differences = "differences.md"

func main() {
	var cfg settings
	bin := flag.String("bin", "", "`path` of the nsqmesh to test")
	names := flag.String("targets", "default,memory,replicas", "`names` of the settings to test, separated by commas")
	stock := flag.Bool("stock", false, "test nsqd and nsqlookupd on PATH instead")
	flag.BoolVar(&cfg.record, "record", false, "with -stock, rewrite the expectations that do not hold")
	only := flag.String("only", "", "run the cases whose names match this `regexp`, even flaws and differences")
	all := flag.Bool("all", false, "run every case on replicas too, not only those that receive or count messages")
	jobs := flag.Int("jobs", 24, "run cases with this `number` of nodes at the same time")
	verbose := flag.Bool("v", false, "print every case, and the whole transcripts of those that fail")
	flag.Float64Var(&cfg.scale, "scale", 4, "stretch all upper time limits by this `factor`")
	flag.BoolVar(&cfg.keep, "keep", false, "keep the data directories")
	flag.Parse()
	if *stock == (*bin != "") || (cfg.record && !*stock) || flag.NArg() > 0 {
		fatal("give either -bin or -stock, and -record only with -stock")
	}
	chosen := []target{{name: "stock"}}
	if !*stock {
		chosen = chooseTargets(*names, *bin)
	}
	files, err := loadCases([]string{"cases"})
	if err != nil {
		fatal("%v", err)
	}
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, syscall.SIGINT, syscall.SIGTERM)
	go func() {
		<-interrupted
		killAll()
		os.Exit(130)
	}()
	var units []unit
	for _, t := range chosen {
		cases, err := pick(files, &t, *only, *all)
		if err != nil {
			fatal("%v", err)
		}
		cfg.target = &t
		units = append(units, group(cfg, cases)...)
	}
	results := runAll(units, max(1, *jobs), *verbose)
	failed := report(chosen, results, *verbose)
	if cfg.record {
		if err := saveRecordings(results); err != nil {
			fatal("%v", err)
		}
	}
	if failed {
		os.Exit(1)
	}
}

func fatal(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "conformance: "+format+"\n", args...)
	os.Exit(2)
}

func chooseTargets(names, bin string) (chosen []target) {
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(targets, func(t target) bool { return t.name == name })
		if i < 0 {
			fatal("no target %q", name)
		}
		chosen = append(chosen, targets[i])
		chosen[len(chosen)-1].bin = bin
	}
	return chosen
}

// pick returns the cases for a target. Without a pattern that is all but flaws and differences. A mesh for each case takes minutes in all, so
// unless all is set, a target with peers gets only the cases that follow messages.
func pick(files []*caseFile, t *target, only string, all bool) (picked []*testCase, err error) {
	pattern, err := regexp.Compile(only)
	if err != nil {
		return nil, err
	}
	differ, err := readDifferences()
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		for _, c := range f.cases {
			usual := !c.tags["flaw"] && !slices.Contains(differ[c.name], t.name) && (all || t.peers == 0 || c.followsMessages())
			if (only == "" && usual) || (only != "" && pattern.MatchString(c.name)) {
				picked = append(picked, c)
			}
		}
	}
	if picked == nil {
		return nil, fmt.Errorf("no case matches %q", only)
	}
	return picked, nil
}

// readDifferences returns, for each case in the table of differences, the targets that need not pass it.
func readDifferences() (map[string][]string, error) {
	text, err := os.ReadFile(differences)
	all := map[string][]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| (`.*?`) \\| (.*?) \\| .+ \\|$").FindAllStringSubmatch(string(text), -1) {
		for name := range strings.SplitSeq(strings.ReplaceAll(row[1], "`", ""), ", ") {
			all[name] = append(all[name], strings.Split(row[2], ", ")...)
		}
	}
	return all, err
}

var (
	publishRE = regexp.MustCompile(`PUB |/m?pub\b`)
	observeRE = regexp.MustCompile(`< (\[.*\] )?(messages?|count|seen) |/stats`)
)

// followsMessages reports whether the case publishes, and receives messages or looks at their numbers.
func (c *testCase) followsMessages() bool {
	has := func(re *regexp.Regexp) bool {
		return slices.ContainsFunc(c.steps, func(s step) bool { return re.MatchString(s.text) })
	}
	return has(publishRE) && has(observeRE)
}
