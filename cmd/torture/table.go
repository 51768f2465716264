package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"
	"time"
)

const maxViolations = 20

// print writes the table of results and the violations.
func (v *verdict) print(out io.Writer) {
	l := v.run.ledger
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "node\ttopic\tchannel\tacked\tdelivered\tunknown\trecovered\tduplicates\tlost: may be\tLOST\t")
	var all [7]int
	for _, r := range v.rows {
		fmt.Fprintf(w, "%d\t%d\t%d\t", r.node, r.topic, r.channel)
		for i, n := range [7]int{r.acked, r.delivered, r.unknown, r.recovered, r.duplicates, r.excused, r.left + r.overBudget} {
			fmt.Fprintf(w, "%d\t", n)
			all[i] += n
		}
		fmt.Fprintln(w)
	}
	fmt.Fprint(w, "all\t\t\t")
	for _, n := range all {
		fmt.Fprintf(w, "%d\t", n)
	}
	fmt.Fprintln(w)
	_ = w.Flush()
	fmt.Fprintf(out, "\nsetting %s, seed %d, %v of faults %v\n", v.run.cfg.setting, v.run.cfg.seed, v.run.cfg.load, v.run.cfg.faults)
	fmt.Fprintf(out, "unexpected %d, early %d, redelivered after a FIN %d (a kill or a clock change explains %d more early, %d more redelivered)\n",
		len(l.unexpected), len(l.early)-v.excusedEarly, len(l.afterFin)-v.excusedFin, v.excusedEarly, v.excusedFin)
	agreed := "never"
	if v.equal {
		agreed = "after " + v.agreedAfter.Round(time.Millisecond).String()
	}
	fmt.Fprintf(out, "longest time without an acknowledged publish %v, the first one %v after the heal; nodes agreed %s\n",
		v.blackout.Round(time.Millisecond), v.firstOK.Round(time.Millisecond), agreed)
	if v.bulk != "" {
		fmt.Fprintln(out, v.bulk)
	}
	if settings[v.run.cfg.setting].raft {
		fmt.Fprintf(out, "%d catalog calls, linearizability check completed: %t\n", len(v.run.catalog.ops), v.checked)
	}
	for i, what := range v.violations {
		if i == maxViolations {
			fmt.Fprintf(out, "and %d more\n", len(v.violations)-i)
			break
		}
		fmt.Fprintln(out, "WRONG:", what)
	}
	if v.good() {
		fmt.Fprintln(out, "good")
		return
	}
	fmt.Fprintln(out, "errors of calls:")
	for _, text := range slices.Sorted(maps.Keys(v.run.errors)) {
		fmt.Fprintf(out, "%6d  %s\n", v.run.errors[text], text)
	}
	fmt.Fprintln(out, "data and logs are in", v.run.cfg.dir)
}
