package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"math"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

var columns = []string{"publish", "batches", "consume", "replay", "both", "latency", "kill -9"}

// A table has the figures of each round by level, system and column.
type table map[string][][]float64

func key(l level, system, column string) string { return string(l) + "; " + system + "; " + column }

func (t table) add(l level, system, column string, figures []float64) {
	t[key(l, system, column)] = append(t[key(l, system, column)], figures)
}

// adder returns what adds and logs the figures of a system.
func (t table) adder(l level, system string) func(column string, figures ...float64) {
	return func(column string, figures ...float64) {
		t.add(l, system, column, figures)
		log.Printf("%-6s  %-28s  %-8s %s", l, system, column, cell(column, figures))
	}
}

// averages returns the average of each figure of a cell, or nil if it was not measured.
func (t table) averages(l level, system, column string) (figures []float64) {
	rounds := t[key(l, system, column)]
	for i := 0; rounds != nil && i < len(rounds[0]); i++ {
		var xs []float64
		for _, r := range rounds {
			xs = append(xs, r[i])
		}
		figures = append(figures, trimmedMean(xs))
	}
	return figures
}

// trimmedMean returns the geometric mean of xs without their highest and lowest fifth. Like a median it ignores a turn that the host
// disturbed, but it changes less from run to run. It sorts xs.
func trimmedMean(xs []float64) float64 {
	slices.Sort(xs)
	xs = xs[len(xs)/5 : len(xs)-len(xs)/5]
	var sum float64
	for _, x := range xs {
		sum += math.Log(x)
	}
	return math.Exp(sum / float64(len(xs)))
}

// print writes the table in Markdown.
func (t table) print(w io.Writer, systems []system) {
	fmt.Fprintf(w, "\n| confirmed messages survive | | publish | in batches | consume | consume again | both at once | latency: median, 99 %% | lost by kill -9 |\n")
	fmt.Fprintln(w, "|---|---|---|---|---|---|---|---|---|")
	for _, l := range levels {
		for _, s := range systems {
			row, measured := fmt.Sprintf("| %s | %s |", s.survives(l), s.name), false
			for _, c := range columns {
				figures := t.averages(l, s.name, c)
				measured = measured || figures != nil
				row += " " + cell(c, figures) + " |"
			}
			if measured {
				fmt.Fprintln(w, row)
			}
		}
	}
}

// ratios returns the rates and CPU times of all other systems as multiples of nsqmesh's.
func (t table) ratios() map[string]float64 {
	all := map[string]float64{}
	for _, l := range levels {
		for _, c := range []string{"publish", "batches", "consume", "both"} {
			ours := t.averages(l, systems[0].name, c)
			for _, s := range systems[1:] {
				if theirs := t.averages(l, s.name, c); ours != nil && theirs != nil {
					all[key(l, s.name, c)+"; rate"], all[key(l, s.name, c)+"; CPU"] = theirs[0]/ours[0], theirs[1]/ours[1]
				}
			}
		}
	}
	return all
}

// compareAndSave says how far the ratios are from those of the run in a file, if there is one, and puts this run there.
func (t table) compareAndSave(w io.Writer, file string) error {
	const tolerance = 0.2
	var last table
	if b, err := os.ReadFile(file); err == nil {
		if err := json.Unmarshal(b, &last); err != nil {
			return fmt.Errorf("read %s: %w", file, err)
		}
	}
	before, now := last.ratios(), t.ratios()
	var compared, far int
	for _, name := range slices.Sorted(maps.Keys(now)) {
		if before[name] == 0 {
			continue
		}
		if compared++; math.Abs(now[name]/before[name]-1) > tolerance {
			far++
			fmt.Fprintf(w, "\n%s: %s times that of nsqmesh, %s in the last run", name, formatNumber(now[name]), formatNumber(before[name]))
		}
	}
	if compared > 0 {
		fmt.Fprintf(w, "\n%d of %d ratios to nsqmesh are within %.0f %% of the last run.\n", compared-far, compared, 100*tolerance)
	}
	b, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return os.WriteFile(file, b, 0o644)
}

func cell(column string, f []float64) string {
	switch {
	case f == nil:
		return ""
	case column == "kill -9":
		return fmt.Sprintf("%.0f", f[0])
	case column == "latency":
		return formatNumber(f[0]) + ", " + formatNumber(f[1]) + " ms"
	}
	return formatNumber(f[0]) + "/s, " + formatNumber(f[1]) + " us"
}

// formatNumber writes three digits or so: 0.042, 4.27, 42.7, 427, 13,200, 1,230,000.
func formatNumber(x float64) string {
	switch {
	case x < 0.1:
		return fmt.Sprintf("%.3f", x)
	case x < 10:
		return fmt.Sprintf("%.2f", x)
	case x < 100:
		return fmt.Sprintf("%.1f", x)
	case x < 1000:
		return fmt.Sprintf("%.0f", x)
	}
	unit := 10
	for x >= float64(unit)*1000 {
		unit *= 10
	}
	s := fmt.Sprint(int(x/float64(unit)+0.5) * unit)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

var number = regexp.MustCompile(`\w*\d[\w.-]*`)

func (s system) nameWithVersion() string {
	if s.version == nil {
		return s.program + " " + rabbitVersion
	}
	out, _ := exec.Command(s.version[0], s.version[1:]...).CombinedOutput()
	return s.program + " " + number.FindString(string(out))
}

// versions names the programs that were compared.
func versions(systems []system) string {
	var all []string
	for _, s := range systems {
		all = append(all, s.nameWithVersion())
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), ", ")
}
