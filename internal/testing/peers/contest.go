package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log"
	"slices"
	"strings"
	"time"
)

// warmUpTurn is the length of the first turn of a server, which is not counted.
const warmUpTurn = 200 * time.Millisecond

// A contest gives shapes to systems.
type contest struct {
	shapes []shape
	rounds int
	turn   time.Duration // 0 is the usual one of each shape
}

// print runs the contest at a level, and prints its table in Markdown.
func (c contest) print(w io.Writer, systems []system, l level) {
	if l == unset {
		c.printDefaults(w, withLevel(systems, l))
		return
	}
	fmt.Fprintf(w, "\nConfirmed messages survive %s:\n\n", meaning[l])
	fmt.Fprintln(w, "| shape | queue | rate | CPU (us) | clients' CPU (us) | clients' writes | median, 99 %, 99.9 % (ms) | remark |\n|---|---|---|---|---|---|---|---|")
	for _, s := range systems {
		if !programHasLevel(s.program, l) {
			fmt.Fprintf(w, "| all | %s | | | | | | cannot: no replication by quorum |\n", s.name)
		}
	}
	c.run(withLevel(systems, l), l, func(sh shape, s system, r result) {
		fmt.Fprintf(w, "| %s | %s | %s |\n", sh.name, s.name, r.cells())
	})
}

// printDefaults prints the table that leads docs/performance.md. It has a row for each system, because they survive different faults.
func (c contest) printDefaults(w io.Writer, systems []system) {
	cells := map[string]string{}
	c.run(systems, unset, func(_ shape, s system, r result) { cells[s.name] += " " + r.summary() + " |" })
	fmt.Fprint(w, "\nEach queue with its own defaults, in messages a second. In brackets are the server's microseconds of CPU for each:\n\n")
	fmt.Fprint(w, "| queue | confirmed messages survive |")
	for _, s := range c.shapes {
		fmt.Fprintf(w, " `%s` |", s.name)
	}
	fmt.Fprintf(w, "\n|---|---|%s\n", strings.Repeat("---|", len(c.shapes)))
	for _, s := range systems {
		fmt.Fprintf(w, "| %s | %s |%s\n", s.name, s.survives(unset), cells[s.name])
	}
}

// run reports each result as soon as it is known. Those of one system come in the order of the shapes.
func (c contest) run(systems []system, l level, report func(shape, system, result)) {
	var all []*entrant
	for _, s := range systems {
		all = append(all, &entrant{system: s, level: l})
	}
	for rest := c.shapes; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].setup == rest[0].setup {
			n++
		}
		together := max(len(all), 1)
		if rest[0].setup.topics >= 100 { // some systems then need much CPU at rest, which the others would lack
			together = 1
		}
		for some := range slices.Chunk(withVariants(all, rest[0].setup), together) {
			c.alternate(some, rest[:n], report)
		}
		rest = rest[n:]
	}
}

// withVariants adds to the entrants the other ways in which their systems can serve a setup.
func withVariants(entrants []*entrant, s setup) (all []*entrant) {
	for _, e := range entrants {
		all = append(all, e)
		if e.system.name == "NATS JetStream" && e.level != unset && s == (setup{topics: 100}) {
			perTopic := variant(e.system.program, e.system.name+", a stream for each topic", jetStream{perTopic: true}.start)
			all = append(all, &entrant{system: perTopic, level: e.level})
		}
	}
	return all
}

func programHasLevel(program string, l level) bool {
	return slices.ContainsFunc(systems, func(s system) bool { return s.program == program && slices.Contains(s.levels, l) })
}

// alternate lets entrants take turns with shapes of one setup, so that a change in the speed of the machine affects all.
func (c contest) alternate(entrants []*entrant, shapes []shape, report func(shape, system, result)) {
	for _, s := range shapes {
		results := make([]result, len(entrants))
		for range c.rounds {
			for i, e := range entrants {
				if results[i].err == nil {
					results[i].add(e.takeTurn(s, cmp.Or(c.turn, s.usual)))
				}
				if len(entrants) > 1 && e.server != nil {
					e.server.cpuWhenQuiet() // work that it put off must not slow the next one
				}
			}
		}
		for i, e := range entrants {
			report(s, e.system, results[i])
		}
	}
	for _, e := range entrants {
		e.stop()
	}
}

// An entrant is a system in a contest. Its server starts with its first turn, and again after a failure.
type entrant struct {
	system system
	level  level
	server *server
	broker broker
}

func (e *entrant) takeTurn(s shape, length time.Duration) (o outcome, err error) {
	if e.server == nil {
		err = e.start(s.setup)
	}
	if err == nil {
		o, err = runWithinLimit(s.run, trial{server: e.server, broker: e.broker, size: s.size, length: length})
	}
	if err != nil {
		log.Printf("%s, %s: %v", s.name, e.system.name, err)
		e.stop()
		return o, err
	}
	log.Printf("%s, %s: %s/s", s.name, e.system.name, formatNumber(o.rate))
	return o, nil
}

func (e *entrant) start(s setup) (err error) {
	e.server = &server{setup: s}
	e.broker, err = e.server.start(e.system, e.level)
	if err == nil {
		_, err = runWithinLimit(trial.fullSpeed, trial{server: e.server, broker: e.broker, size: kB, length: warmUpTurn})
	}
	return err
}

func (e *entrant) stop() {
	if e.server != nil {
		e.server.end()
		e.server = nil
	}
}

// runWithinLimit abandons a trial that does not end: some clients wait forever for an answer that their server has dropped.
func runWithinLimit(run func(trial) (outcome, error), t trial) (outcome, error) {
	var o outcome
	ended := make(chan error, 1)
	go func() {
		var err error
		o, err = run(t)
		ended <- err
	}()
	select {
	case err := <-ended:
		return o, err
	case <-time.After(t.limit()):
		return outcome{}, fmt.Errorf("not done after %v", t.limit())
	}
}

// A result holds the turns of one entrant with one shape, up to the first that failed.
type result struct {
	turns []outcome
	err   error
}

func (r *result) add(o outcome, err error) { r.turns, r.err = append(r.turns, o), err }

// median returns the turn with the median rate.
func (r *result) median() outcome {
	slices.SortFunc(r.turns, func(a, b outcome) int { return cmp.Compare(a.rate, b.rate) })
	return r.turns[len(r.turns)/2]
}

// failure says in one line why there are no figures.
func (r *result) failure() string {
	if errors.Is(r.err, errCannot) {
		return r.err.Error()
	}
	line, _, _ := strings.Cut(r.err.Error(), "\n")
	return "failed: " + line
}

// summary returns the rate and the server's CPU as one cell.
func (r *result) summary() string {
	if r.err != nil {
		return r.failure()
	}
	middle := r.median()
	return fmt.Sprintf("%s (%s)", formatNumber(middle.rate), formatNumber(middle.cpu.Seconds()*1e6))
}

// cells returns the turn with the median rate, and the median of each percentile.
func (r *result) cells() string {
	if r.err != nil {
		return "| | | | | " + r.failure()
	}
	middle := r.median()
	var latency []string
	for i := range middle.latency {
		var all []time.Duration
		for _, o := range r.turns {
			if o.latency != nil {
				all = append(all, o.latency[i])
			}
		}
		slices.Sort(all)
		latency = append(latency, formatNumber(all[len(all)/2].Seconds()*1000))
	}
	return fmt.Sprintf("%s/s | %s | %s | %s | %s | %s", formatNumber(middle.rate), formatNumber(middle.cpu.Seconds()*1e6),
		formatNumber(middle.clientCPU.Seconds()*1e6), formatNumber(middle.clientWrites), strings.Join(latency, ", "), middle.remark)
}
