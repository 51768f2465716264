package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"
)

// The packages workload compares libraries for Python and Node.js. One worker process works off a
// backlog with empty handlers, so its rate shows what the library and its server cost.

const (
	packagesTurn   = 3 * time.Second
	packagesRounds = 3
)

// A library is a system together with the worker that uses it.
type library struct {
	system

	// command runs a program of the folder packages.
	command []string
}

// libraries begins with the one that the others are compared with.
var libraries = []library{
	{variant("redis-server", "BullMQ", startRedisForBullMQ), []string{"node", "worker.js", "bullmq"}},
	{variant("nsqmesh", "nsqjs", startNsqmesh), []string{"node", "worker.js", "nsqjs"}},
	{variant("nsqmesh", "nsqmesh for Node.js", startNsqmesh), []string{"node", "worker.js", "nsqmesh"}},
	{variant("nsqmesh", "nsqmesh for Python, threads", startNsqmesh), []string{"python3", "-B", "worker.py", "threads"}},
	{variant("nsqmesh", "nsqmesh for Python, asyncio", startNsqmesh), []string{"python3", "-B", "worker.py", "asyncio"}},
}

// startRedisForBullMQ has one Redis with fsync stand in for replicas, because Redis confirms before it replicates.
func startRedisForBullMQ(v *server, l level) (broker, error) {
	if l == copies {
		l = fsync
	}
	return startRedis(v, l)
}

// A workerReading is a line that a worker prints. Its times are in seconds, and its memory in bytes.
type workerReading struct{ Jobs, Seconds, CPU, Memory float64 }

// A workerRun holds the readings after the warm-up and after the last job.
type workerRun struct{ first, last workerReading }

func (r workerRun) jobs() float64      { return r.last.Jobs - r.first.Jobs }
func (r workerRun) rate() float64      { return r.jobs() / (r.last.Seconds - r.first.Seconds) }
func (r workerRun) cpuPerJob() float64 { return (r.last.CPU - r.first.CPU) / r.jobs() }

// measurePackages prints a row for each library, level and number of handlers, and returns the systems.
func measurePackages(w io.Writer, chosen *regexp.Regexp, turn time.Duration) (measured []system) {
	var here []library
	for _, lib := range libraries {
		if len(installed([]system{lib.system}, chosen)) > 0 {
			here, measured = append(here, lib), append(measured, lib.system)
		}
	}
	fmt.Fprint(w, "\n`packages`: one worker with empty handlers. For replicas, BullMQ has one Redis with fsync.\n\n")
	fmt.Fprintln(w, "| stored in | handlers | library | jobs/s | beside BullMQ | worker's CPU (µs a job) | jobs | its MB before and after |")
	fmt.Fprintln(w, "|---|---|---|---|---|---|---|---|")
	for _, l := range memoryAndReplicated {
		for _, concurrency := range []int{10, 1} {
			medians := medianRuns(here, l, concurrency, cmp.Or(turn, packagesTurn))
			for _, lib := range here {
				if run, ok := medians[lib.name]; ok {
					fmt.Fprintf(w, "| %s | %d | %s | %s |\n", l, concurrency, lib.name, run.cells(medians[libraries[0].name]))
				}
			}
		}
	}
	return measured
}

// cells formats a run. It leaves the ratio out if the peer has not run.
func (r workerRun) cells(peer workerRun) string {
	var ratio string
	if peer.jobs() > 0 {
		ratio = formatNumber(r.rate() / peer.rate())
	}
	return fmt.Sprintf("%s | %s | %s | %s | %.0f, %.0f", formatNumber(r.rate()), ratio, formatNumber(r.cpuPerJob()*1e6),
		formatNumber(r.jobs()), r.first.Memory/1e6, r.last.Memory/1e6)
}

// medianRuns lets the libraries take turns, and returns by name the run with the median rate.
func medianRuns(here []library, l level, concurrency int, turn time.Duration) map[string]workerRun {
	runs := map[string][]workerRun{}
	for range packagesRounds {
		for _, lib := range here {
			err := withServer(lib.system, l, false, func(_ *server, b broker) error {
				run, err := lib.workOff(b, concurrency, 5, patience) // to learn how many jobs fill a turn
				if err == nil {
					run, err = lib.workOff(b, concurrency, 1+int(run.rate()*turn.Seconds()/1000), patience+10*turn)
				}
				if err == nil {
					runs[lib.name] = append(runs[lib.name], run)
				}
				return err
			})
			if err != nil {
				log.Printf("%s, %s: %v", lib.name, l, err)
			}
		}
	}
	medians := map[string]workerRun{}
	for name, all := range runs {
		slices.SortFunc(all, func(a, b workerRun) int { return cmp.Compare(a.rate(), b.rate()) })
		medians[name] = all[len(all)/2]
	}
	return medians
}

// workOff runs the library's worker, which publishes some thousands of jobs and then handles them.
func (lib library) workOff(b broker, concurrency, thousands int, limit time.Duration) (run workerRun, _ error) {
	self, err := os.Executable()
	if err != nil {
		return run, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	tcp, web := addressesOf(b)
	worker := exec.CommandContext(ctx, lib.command[0], lib.command[1:]...)
	worker.Args = append(worker.Args, tcp, web, strconv.Itoa(concurrency), strconv.Itoa(thousands))
	worker.Dir, worker.Stderr = filepath.Join(self, "../../packages"), os.Stderr // where install has put it
	out, err := worker.Output()
	if err != nil {
		return run, err
	}
	readings := json.NewDecoder(bytes.NewReader(out))
	err = errors.Join(readings.Decode(&run.first), readings.Decode(&run.last))
	return run, err
}

func addressesOf(b broker) (tcp, web string) {
	switch b := b.(type) {
	case cluster:
		return addressesOf(b.broker)
	case meshNode:
		return b.address, b.web
	}
	return b.(redisServer).address, ""
}
