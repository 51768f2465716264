package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

const maxViolations = 20

// print writes the table of results and the violations.
func (v *verdict) print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "topic\tchannel\tacked\tdelivered\tredelivered\tlost: may be\t"+strings.ToUpper(v.missing())+"\t")
	var all [5]int
	for topic := range topics {
		for channel := range channels {
			r := v.run.ledger.model.Tally(topicName(topic), channelName(channel))
			fmt.Fprintf(w, "%d\t%d\t", topic, channel)
			for i, n := range [5]int{r.Acknowledged, r.Delivered, r.Redeliveries, r.Excused, r.Owed} {
				fmt.Fprintf(w, "%d\t", n)
				all[i] += n
			}
			fmt.Fprintln(w)
		}
	}
	fmt.Fprint(w, "all\t\t")
	for _, n := range all {
		fmt.Fprintf(w, "%d\t", n)
	}
	fmt.Fprintln(w)
	_ = w.Flush()
	fmt.Fprintf(out, "\nsetting %s, seed %d, %v of faults %v\n", v.run.cfg.setting, v.run.cfg.seed, v.run.cfg.load, v.run.cfg.faults)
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
