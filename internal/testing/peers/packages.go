package main

import (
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
	"strings"
	"time"
)

// The packages workload compares libraries for Python and Node.js. One program works off a backlog
// with empty handlers, or only publishes, so its rate shows what the library and its server cost.

const packagesTurn = 3 * time.Second

// A library is a system together with the programs that use it.
type library struct {
	system

	// interpreter runs worker and publisher, which are in the folder packages. A library that is not
	// compared as a publisher lacks the second.
	interpreter, worker, publisher string

	// argument tells those programs which library to use.
	argument string
}

// libraries begins with the one that the others are compared with.
var libraries = []library{
	{variant("redis-server", "BullMQ", startLoneRedis), "node", "worker.js", "publisher.js", "bullmq"},
	{variant("redis-server", "Celery", startLoneRedis), "python-with-celery", "worker.py", "publisher.py", "celery"},
	{variant("nsqmesh", "nsqmesh for Node.js", startNsqmesh), "node", "worker.js", "publisher.js", "nsqmesh"},
	{variant("nsqmesh", "nsqmesh for Python, threads", startNsqmesh), "python3", "worker.py", "publisher.py", "threads"},
	{variant("nsqmesh", "nsqmesh for Python, asyncio", startNsqmesh), "python3", "worker.py", "publisher.py", "asyncio"},
	{variant("nsqmesh", "nsqjs", startNsqmesh), "node", "worker.js", "", "nsqjs"},
}

// pools run their jobs in child processes. They share an interpreter, because its build changes their memory.
var pools = []library{
	{variant("redis-server", "Celery, prefork", startLoneRedis), "python-with-celery", "pool.py", "", "celery"},
	{variant("nsqmesh", "nsqmesh for Python, processes", startNsqmesh), "python-with-celery", "pool.py", "", "nsqmesh"},
}

// nodeTasks and pythonTasks compare the named tasks of each package with the usual library of its language.
var nodeTasks = []library{
	{variant("redis-server", "BullMQ, tasks", startRedis), "node", "worker.js", "publisher.js", "bullmq"},
	{variant("nsqmesh", "nsqmesh for Node.js, tasks", startNsqmesh), "node", "worker.js", "publisher.js", "tasks"},
}

var pythonTasks = []library{
	{variant("redis-server", "Celery, tasks", startRedis), "python-with-celery", "task_worker.py", "task_publisher.py", "celery"},
	{variant("nsqmesh", "nsqmesh for Python, tasks", startNsqmesh), "python-with-celery", "task_worker.py", "task_publisher.py", "nsqmesh"},
}

// djangoBackends run the tasks of a Django project.
var djangoBackends = []library{
	{variant("redis-server", "Django with Celery", startRedis), "python-with-django", "django_worker.py", "django_publisher.py", "celery"},
	{variant("nsqmesh", "Django with nsqmesh", startNsqmesh), "python-with-django", "django_worker.py", "django_publisher.py", "nsqmesh"},
}

// startLoneRedis has one Redis with fsync stand in for replicas, because Redis confirms before it replicates.
func startLoneRedis(v *server, l level) (broker, error) {
	if l == copies {
		l = fsync
	}
	return startRedis(v, l)
}

// A libraryLoad is a column of a table: work that each library does with a fresh server.
type libraryLoad struct {
	title string
	level level
	run   libraryWork
}

type libraryWork func(lib library, v *server, b broker, turn time.Duration) (programRun, error)

var workerLoads = []libraryLoad{
	{"in memory, ten handlers", memory, workingWith(10)},
	{"one handler", memory, workingWith(1)},
	{"three replicas, ten handlers", copies, workingWith(10)},
	{"one handler", copies, workingWith(1)},
}

var poolLoads = []libraryLoad{
	{"in memory, two children", memory, workingWith(2)},
	{"ten children", memory, workingWith(10)},
}

var taskLoads = []libraryLoad{
	{"with fsync, enqueue", fsync, publishingWith(1, 1)},
	{"run, ten handlers", fsync, workingWith(10)},
	{"one handler", fsync, workingWith(1)},
	{"with results, enqueue", fsync, withResults(publishingWith(1, 1))},
	{"with results, ten handlers", fsync, withResults(workingWith(10))},
	{"with results, one handler", fsync, withResults(workingWith(1))},
}

var djangoLoads = []libraryLoad{
	{"with fsync, enqueue", fsync, publishingWith(1, 1)},
	{"run", fsync, workingWith(1)},
	{"with results, enqueue", fsync, withResults(publishingWith(1, 1))},
	{"with results, run", fsync, withResults(workingWith(1))},
}

// withResults makes a program keep the results of its tasks.
func withResults(run libraryWork) libraryWork {
	return func(lib library, v *server, b broker, turn time.Duration) (programRun, error) {
		lib.argument += "+results"
		return run(lib, v, b, turn)
	}
}

func publisherLoads(l level, place string) []libraryLoad {
	return []libraryLoad{
		{place + ", one at a time", l, publishingWith(1, 1)},
		{"50 at once", l, publishingWith(50, 1)},
		{"100 in a call", l, publishingWith(1, 100)},
	}
}

// workingWith runs a worker, which publishes some thousands of jobs and then handles them. It tries
// again with more until they last at least half a turn, because a short run is slower while code is being compiled.
func workingWith(handlers int) libraryWork {
	return func(lib library, v *server, b broker, turn time.Duration) (programRun, error) {
		for thousands := 1; ; {
			run, err := lib.runProgram(lib.worker, v, b, patience+10*turn, handlers, thousands)
			if err != nil || run.seconds() >= turn.Seconds()/2 {
				return run, err
			}
			thousands = 1 + int(float64(thousands)*turn.Seconds()/run.seconds())
		}
	}
}

// publishingWith runs a publisher. A backlog grows meanwhile, so it gets only half a turn.
func publishingWith(callers, jobsInCall int) libraryWork {
	return func(lib library, v *server, b broker, turn time.Duration) (programRun, error) {
		return lib.runProgram(lib.publisher, v, b, patience+turn, callers, jobsInCall, turn.Seconds()/2)
	}
}

// A programReading is a line that a program prints. Its times are in seconds, and its memory in bytes.
type programReading struct {
	Jobs, Seconds, CPU, Memory float64

	// serverCPU is what all processes of the server had used when the line arrived.
	serverCPU float64
}

// A programRun holds the readings after the warm-up and after the last job.
type programRun struct{ first, last programReading }

func (r programRun) jobs() float64    { return r.last.Jobs - r.first.Jobs }
func (r programRun) seconds() float64 { return r.last.Seconds - r.first.Seconds }
func (r programRun) rate() float64    { return r.jobs() / r.seconds() }

// cell formats a run. It leaves the ratio out if the peer has not run.
func (r programRun) cell(peer programRun) string {
	if r.jobs() == 0 {
		return ""
	}
	var ratio string
	if peer.jobs() > 0 && r != peer {
		ratio = fmt.Sprintf(" (%.2f)", r.rate()/peer.rate())
	}
	perJob := func(seconds float64) string { return formatNumber(seconds / r.jobs() * 1e6) }
	return fmt.Sprintf("%s%s, %s + %s µs", formatNumber(r.rate()), ratio, perJob(r.last.CPU-r.first.CPU), perJob(r.last.serverCPU-r.first.serverCPU))
}

// cellWithMemory adds the memory after the last job.
func (r programRun) cellWithMemory(peer programRun) string {
	if r.jobs() == 0 {
		return ""
	}
	return fmt.Sprintf("%s, %.0f MB", r.cell(peer), r.last.Memory/1e6)
}

// measurePackages prints a table for workers, two for publishers, one for pools, two for tasks and one for Django, and returns the systems.
func measurePackages(w io.Writer, chosen *regexp.Regexp, rounds int, turn time.Duration) (measured []system) {
	choose := func(all []library) (here []library) {
		for _, lib := range all {
			if len(installed([]system{lib.system}, chosen)) > 0 {
				here, measured = append(here, lib), append(measured, lib.system)
			}
		}
		return here
	}
	turn = cmp.Or(turn, packagesTurn)
	fmt.Fprint(w, "\n`packages`: jobs a second, their ratio to BullMQ, and the CPU for a job in the program and in the servers. "+
		"For replicas, BullMQ and Celery have one Redis with fsync. "+
		"A pool has its ratio to Celery, and the CPU and the proportional set size of all its processes. Tasks in Python and Django have their ratio to Celery too.\n")
	here, peer := choose(libraries), libraries[0].name
	libraryTable{"worker", workerLoads, peer, programRun.cell}.print(w, here, rounds, turn)
	here = slices.DeleteFunc(here, func(lib library) bool { return lib.publisher == "" })
	libraryTable{"publisher", publisherLoads(memory, "in memory"), peer, programRun.cell}.print(w, here, rounds, turn)
	libraryTable{"publisher", publisherLoads(copies, "three replicas"), peer, programRun.cell}.print(w, here, rounds, turn)
	libraryTable{"pool", poolLoads, pools[0].name, programRun.cellWithMemory}.print(w, choose(pools), rounds, turn)
	libraryTable{"tasks in Node.js", taskLoads, nodeTasks[0].name, programRun.cell}.print(w, choose(nodeTasks), rounds, turn)
	libraryTable{"tasks in Python", taskLoads, pythonTasks[0].name, programRun.cell}.print(w, choose(pythonTasks), rounds, turn)
	libraryTable{"project", djangoLoads, djangoBackends[0].name, programRun.cell}.print(w, choose(djangoBackends), rounds, turn)
	return measured
}

// A libraryTable has a row for each library, and a column for each load.
type libraryTable struct {
	title string
	loads []libraryLoad
	peer  string // the name of the library that the others are compared with
	cell  func(run, peer programRun) string
}

// print measures and prints the table, unless it has no row.
func (t libraryTable) print(w io.Writer, here []library, rounds int, turn time.Duration) {
	if len(here) == 0 {
		return
	}
	title, rows := t.title, make([]string, len(here))
	for _, load := range t.loads {
		title += " | " + load.title
		medians := load.medianRuns(here, rounds, turn)
		for i, lib := range here {
			rows[i] += " | " + t.cell(medians[lib.name], medians[t.peer])
		}
	}
	fmt.Fprintf(w, "\n| %s |\n|---|%s\n", title, strings.Repeat("---|", len(t.loads)))
	for i, lib := range here {
		fmt.Fprintf(w, "| %s%s |\n", lib.name, rows[i])
	}
}

// medianRuns lets the libraries take turns, and returns by name the run with the median rate.
func (load libraryLoad) medianRuns(here []library, rounds int, turn time.Duration) map[string]programRun {
	runs := map[string][]programRun{}
	for range rounds {
		for _, lib := range here {
			var run programRun
			err := withServer(lib.system, load.level, false, func(v *server, b broker) (err error) {
				run, err = load.run(lib, v, b, turn)
				return err
			})
			if err != nil {
				log.Printf("%s, %s: %v", lib.name, load.title, err)
				continue
			}
			log.Printf("%s, %s: %s; %s jobs, from %.0f to %.0f MB", lib.name, load.title, run.cell(run), formatNumber(run.jobs()),
				run.first.Memory/1e6, run.last.Memory/1e6)
			runs[lib.name] = append(runs[lib.name], run)
		}
	}
	medians := map[string]programRun{}
	for name, all := range runs {
		slices.SortFunc(all, func(a, b programRun) int { return cmp.Compare(a.rate(), b.rate()) })
		medians[name] = all[len(all)/2]
	}
	return medians
}

// runProgram runs the library's worker or publisher with some numbers as its last arguments.
func (lib library) runProgram(name string, v *server, b broker, limit time.Duration, numbers ...any) (run programRun, _ error) {
	self, err := os.Executable()
	if err != nil {
		return run, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	tcp, web := addressesOf(b)
	program := exec.CommandContext(ctx, lib.interpreter, name, lib.argument, tcp, web)
	for _, number := range numbers {
		program.Args = append(program.Args, fmt.Sprint(number))
	}
	program.Env = append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1")
	program.Dir, program.Stderr = filepath.Join(self, "../../packages"), os.Stderr // where install has put it
	out, err := program.StdoutPipe()
	if err == nil {
		err = program.Start()
	}
	if err != nil {
		return run, err
	}
	lines := json.NewDecoder(out)
	for _, r := range []*programReading{&run.first, &run.last} {
		err = cmp.Or(err, lines.Decode(r))
		r.serverCPU = v.cpu().Seconds()
	}
	return run, errors.Join(program.Wait(), err)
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
