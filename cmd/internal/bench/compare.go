package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// compare implements bench --compare, which takes no scenario.
func compare(f *cli.Flags) cli.Run {
	asked := false
	f.CountsWords = true
	f.Add(&asked, "compare", "print the ratios of the figures in two files of --output=json, the second to the first")
	return func(_ context.Context, words []string, std cli.Stdio) error {
		if !asked {
			return noScenario(words)
		}
		return compareFiles(words, std)
	}
}

func compareFiles(words []string, std cli.Stdio) error {
	if len(words) != 2 {
		return cli.WrongUsage("--compare takes two files, not %d", len(words))
	}
	a, err := readResults(words[0])
	if err != nil {
		return err
	}
	b, err := readResults(words[1])
	if err != nil {
		return err
	}
	all := compareResults(a, b)
	if len(all) == 0 {
		return fmt.Errorf("%s and %s have no scenario in common", words[0], words[1])
	}
	return std.Show(all, func(std cli.Stdio) {
		for _, c := range all {
			c.print(std)
		}
	})
}

// rounds are the results of one scenario with the same settings.
type rounds []*benchResult

// readResults reads the results in a file and groups them by kind, in order of first appearance.
func readResults(path string) (all []rounds, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for d := json.NewDecoder(f); ; {
		r := newBenchResult("")
		switch err := d.Decode(r); {
		case errors.Is(err, io.EOF) && len(all) > 0:
			return all, nil
		case errors.Is(err, io.EOF):
			return nil, fmt.Errorf("read %s: it is empty", path)
		case err != nil || r.Scenario == "" || len(r.Figures) == 0:
			return nil, fmt.Errorf("read %s: not from nsqmesh bench SCENARIO --output=json", path)
		}
		if at := slices.IndexFunc(all, func(same rounds) bool { return same.kind() == r.kind() }); at >= 0 {
			all[at] = append(all[at], r)
		} else {
			all = append(all, rounds{r})
		}
	}
}

// kind returns the scenario and its settings. Only results of the same kind are comparable.
func (r *benchResult) kind() string { return r.Scenario + " " + r.settingsLine() }

func (s rounds) kind() string { return s[0].kind() }

// median returns the median of a figure over the results that have it.
func (s rounds) median(name string) (v float64, ok bool) {
	var all []float64
	for _, r := range s {
		if v, ok := r.Figures[name]; ok {
			all = append(all, v)
		}
	}
	if len(all) == 0 {
		return 0, false
	}
	slices.Sort(all)
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2, true
}

// comparison holds the figures of one scenario from two files.
type comparison struct {
	Scenario string           `json:"scenario"`
	Settings map[string]int   `json:"settings"`
	Rounds   [2]int           `json:"rounds"`
	Figures  []comparedFigure `json:"figures"`
}

type comparedFigure struct {
	Name  string  `json:"name"`
	A     float64 `json:"a"`
	B     float64 `json:"b"`
	Ratio float64 `json:"ratio"`
	figure
}

// compareResults compares the results of two files wherever scenario and settings are the same.
func compareResults(as, bs []rounds) (all []comparison) {
	for _, a := range as {
		for _, b := range bs {
			if a.kind() == b.kind() {
				all = append(all, comparison{a[0].Scenario, a[0].Settings, [2]int{len(a), len(b)}, compareFigures(a, b)})
			}
		}
	}
	return all
}

func compareFigures(a, b rounds) (all []comparedFigure) {
	for _, f := range figures {
		x, inA := a.median(f.name)
		y, inB := b.median(f.name)
		if f.compare && inA && inB && x != 0 {
			all = append(all, comparedFigure{f.name, x, y, y / x, f})
		}
	}
	return all
}

// print prints the comparison and colours ratios that are 5% or more away from 1.
func (c comparison) print(std cli.Stdio) {
	p := cli.NewPaint(std.Out, std.Environ)
	about := &benchResult{Scenario: c.Scenario, Settings: c.Settings}
	fmt.Fprintf(std.Out, "%s, medians of %d and %d\n", p.Title(about.kind()), c.Rounds[0], c.Rounds[1])
	t := cli.Table{Head: []string{"figure", " A", " B", " B/A"}}
	for _, f := range c.Figures {
		ratio := fmt.Sprintf("%.2fx", f.Ratio)
		switch worse := (f.Ratio > 1) == f.lowerIsBetter; {
		case f.Ratio > .95 && f.Ratio < 1.05:
		case worse:
			ratio = p.Bad(ratio)
		default:
			ratio = p.Good(ratio)
		}
		t.Add(f.label, formatFigure(f.A), formatFigure(f.B), ratio)
	}
	t.Print(std.Out, p)
}
