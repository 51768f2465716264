// Peers gives the same work to nsqmesh and to other message queues, one after the other on this machine, and prints what it cost as
// tables. See docs/performance.md. It needs Linux, for /proc.
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A level says what a message survives once its publish is confirmed.
type level string

const (
	unset  level = "default"  // what the system's own defaults give
	memory level = "memory"   // nothing
	files  level = "files"    // kill -9
	fsync  level = "fsync"    // a power cut
	copies level = "replicas" // the loss of one of three nodes
)

// A system is a queue that can be compared.
type system struct {
	name    string
	program string
	version []string // a command that prints it; RabbitMQ tells its clients
	levels  []level
	start   func(*server, level) (broker, error)
	retains bool   // its broker is a rewinder
	unaided string // what a confirmed message survives at the level unset
}

// survives says what a confirmed message survives at a level.
func (s system) survives(l level) string {
	if l == unset {
		return s.unaided
	}
	return meaning[l]
}

// A broker is a running system. Each call makes connections of its own.
type broker interface {
	// publish sends the messages of j with up to window of them unconfirmed, in batches if the system has them and batch is set.
	// Batches need a job with one topic.
	publish(j *job, window int, batch bool) error
	// consume passes the messages of s to j and then acknowledges them, until stop is called.
	consume(j *job, s subscription) (stop func(), err error)
}

// A rewinder is a broker whose consumers can get all messages again, also those that were acknowledged, if server.retain is set.
type rewinder interface{ rewind() error }

// A cluster is a broker of three nodes. Clients use the one that leads.
type cluster struct {
	broker
	leader *exec.Cmd
	other  broker     // for clients once the leader is gone
	nodes  []workNode // for workers; the leader is the first
}

const clusterNodes = 3

var (
	levels  = []level{unset, memory, files, fsync, copies}
	oneNode = []level{unset, memory, files, fsync}
	meaning = map[level]string{memory: "nothing", files: "`kill -9`", fsync: "a power cut", copies: "a lost node"}
)

// cleanStop is all that nsqd and Redis survive by default. The first writes its queues when it stops, and the second a snapshot, as it
// also does at most once a minute.
const cleanStop = "a clean stop"

// By default JetStream writes each message before it confirms it, but syncs only every two minutes. RabbitMQ has classic queues and
// transient messages, which even a clean stop loses. The job crash checks what this list says about kill -9.
var systems = []system{
	{"nsqmesh", "nsqmesh", []string{"nsqmesh", "version"}, levels, startNsqmesh, true, meaning[fsync]},
	{"nsqmesh, its Go client", "nsqmesh", []string{"nsqmesh", "version"}, levels, mesh{ownClient: true}.start, true, meaning[fsync]},
	{"nsqd", "nsqd", []string{"nsqd", "-version"}, oneNode, startNsqd, false, cleanStop},
	{"NATS JetStream", "nats-server", []string{"nats-server", "-v"}, []level{unset, memory, files, copies}, jetStream{}.start, true, meaning[files]},
	{"NATS JetStream, fsync always", "nats-server", []string{"nats-server", "-v"}, []level{fsync, copies}, jetStream{synced: true}.start, true, ""},
	{"Redis Streams", "redis-server", []string{"redis-server", "-v"}, oneNode, startRedis, true, cleanStop},
	{"RabbitMQ, classic queue", "rabbitmq-server", nil, []level{unset, memory, files}, startRabbitClassic, false, meaning[memory]},
	{"RabbitMQ, quorum queue", "rabbitmq-server", nil, []level{fsync, copies}, startRabbitQuorum, false, ""},
}

// otherRelease returns the system of a second binary of nsqmesh.
func otherRelease(program string) (system, error) {
	program, err := exec.LookPath(program)
	if err == nil {
		program, err = filepath.Abs(program) // because servers run in their own folders
	}
	s := systems[0]
	s.version, s.start = []string{program, "version"}, mesh{release: program}.start
	s.name, s.unaided = s.nameWithVersion(), s.unaided+", with `durability=fsync`"
	return s, err
}

func main() {
	log.SetFlags(log.Ltime)
	rounds := flag.Int("rounds", 5, "how many turns each system gets with each load")
	only := flag.String("systems", "", "regular expression that selects systems")
	where := flag.String("levels", "", "where confirmed messages are: default, memory, files, fsync or replicas, with commas (default by shape, or replicas)")
	release := flag.String("release", "", "a second binary of nsqmesh, which runs as a further system")
	named := flag.String("shapes", "", "shapes to run, with commas (default those of docs/performance.md): "+strings.Join(shapeNames(), ", "))
	length := flag.Duration("turn", 0, "length of a turn with a shape (default 1s to 30s, by shape)")
	what := flag.String("jobs", "", "instead of shapes, run the jobs that this regular expression selects: load, replay, crash")
	past := flag.Int64("history", 0, "instead of shapes, consume this number of messages again while others are published")
	bounds := flag.Float64("bounds", 0, "instead of shapes, show the memory for keys at this multiple of their limits")
	ids := flag.Int("ids", 0, "instead of shapes, show the memory for this number of ids, and the time to read them again")
	scheduled := flag.Int("scheduled", 0, "instead of shapes, reschedule and cancel jobs among a thousand and among this number")
	file := flag.String("compare", "", "file with the figures of the last run: compare with them, then replace them")
	flag.Parse()
	chosen, err := regexp.Compile("(?i)" + *only)
	if err != nil {
		log.Fatalf("--systems: %v", err)
	}
	work, err := regexp.Compile(*what)
	if err != nil {
		log.Fatalf("--jobs: %v", err)
	}
	if *rounds < 1 || *length < 0 {
		log.Fatal("--rounds must be at least 1, and --turn must not be negative")
	}
	var run []level
	for l := range strings.FieldsSeq(strings.ReplaceAll(*where, ",", " ")) {
		if run = append(run, level(l)); !slices.Contains(levels, level(l)) {
			log.Fatalf("--levels: %q is none of %v", l, levels)
		}
	}
	selected, loads, err := selectShapes(strings.Fields(strings.ReplaceAll(*named, ",", " ")), run)
	if err != nil {
		log.Fatalf("--shapes: %v", err)
	}
	if *release != "" {
		other, err := otherRelease(*release)
		if err != nil {
			log.Fatalf("--release: %v", err)
		}
		systems = slices.Insert(systems, 1, other)
	}
	var here []system
	if len(selected) > 0 || *what != "" || *past > 0 {
		here = installed(systems, chosen)
	}
	begin, busy := time.Now(), otherCPU()
	switch {
	case *ids > 0:
		here = systems[:1]
		err = measureIDs(os.Stdout, *ids)
	case *scheduled > 0:
		here = systems[:1]
		err = measureScheduled(os.Stdout, *scheduled)
	case *bounds > 0:
		here = systems[:1]
		err = measureBounds(os.Stdout, *bounds)
	case *what != "" || *past > 0:
		if run == nil {
			run = replicated
		}
		compare(here, run, work, *rounds, *past, *file)
	default:
		for _, l := range levels {
			if some := selected[l]; len(some) > 0 {
				contest{some, *rounds, *length}.print(os.Stdout, here, l)
			}
		}
		for _, load := range loads {
			here = append(here, load.measure(os.Stdout, chosen, *rounds, *length)...)
		}
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("\n%s.\n%s. Other programs used %.0f %% of the machine meanwhile.\n", versions(here), machine(),
		cpuShare(otherCPU()-busy, time.Since(begin))*100)
}

// installed returns the chosen systems whose program is in PATH.
func installed(all []system, chosen *regexp.Regexp) []system {
	return slices.DeleteFunc(slices.Clone(all), func(s system) bool {
		_, err := exec.LookPath(s.program)
		if err != nil && chosen.MatchString(s.name) {
			log.Printf("%s is left out: no %s in PATH", s.name, s.program)
		}
		return err != nil || !chosen.MatchString(s.name)
	})
}

// withLevel returns the systems that offer a level.
func withLevel(all []system, l level) []system {
	return slices.DeleteFunc(slices.Clone(all), func(s system) bool { return !slices.Contains(s.levels, l) })
}

// compare runs the jobs that work selects and prints their table or, if past is not 0, replays that number of messages.
func compare(here []system, run []level, work *regexp.Regexp, rounds int, past int64, file string) {
	results := table{}
	for _, l := range run {
		able := withLevel(here, l)
		if past == 0 && work.MatchString("load") {
			takeTurns(able, l, rounds, results)
		}
		for _, s := range able {
			var err error
			if past > 0 {
				err = withServer(s, l, true, func(v *server, b broker) error {
					before, meanwhile, err := measureDuringReplay(v, b, past)
					log.Printf("%s, %s\n  before:    %v\n  meanwhile: %v", s.name, l, before, meanwhile)
					return err
				})
			} else if l != memory {
				err = measure(s, l, work, results)
			}
			if err != nil {
				log.Printf("%s, %s: %v", s.name, l, err)
			}
		}
	}
	if past == 0 {
		results.print(os.Stdout, here)
	}
	if past == 0 && file != "" {
		if err := results.compareAndSave(os.Stdout, file); err != nil {
			log.Printf("--compare: %v", err)
		}
	}
}

// takeTurns gives each step to one system after the other, in short turns. The speed of a virtual machine changes within seconds, and
// in this way it changes for all.
func takeTurns(systems []system, l level, rounds int, results table) {
	type loading struct {
		name  string
		steps []func() error
	}
	var all []*loading
	for _, s := range systems {
		v := &server{}
		defer v.end()
		b, err := v.start(s, l)
		if err != nil {
			log.Printf("%s, %s: %v", s.name, l, err)
			continue
		}
		all = append(all, &loading{s.name, slices.Repeat(loadSteps(v, b, results.adder(l, s.name)), rounds)})
	}
	for len(all) > 0 {
		all = slices.DeleteFunc(all, func(one *loading) bool {
			if err := one.steps[0](); err != nil {
				log.Printf("%s, %s: %v", one.name, l, err)
				return true
			}
			one.steps = one.steps[1:]
			return len(one.steps) == 0
		})
	}
}

// measure runs the jobs that need a server of their own, and adds the figures to the results.
func measure(s system, l level, jobs *regexp.Regexp, results table) (failed error) {
	add := results.adder(l, s.name)
	run := func(job string, retain bool, do func(*server, broker) error) {
		if jobs.MatchString(job) {
			failed = errors.Join(failed, withServer(s, l, retain, do))
		}
	}
	if l == files && s.retains {
		run("replay", true, func(v *server, b broker) error { return replay(v, b, add) })
	}
	run("crash", false, func(v *server, b broker) error {
		lost, err := countLostInCrash(v, b, func() (broker, error) { return s.start(v, l) })
		if err == nil {
			add("kill -9", float64(lost))
		}
		return err
	})
	return failed
}

func withServer(s system, l level, retain bool, do func(*server, broker) error) error {
	v := &server{retain: retain}
	defer v.end()
	b, err := v.start(s, l)
	if err != nil {
		return err
	}
	return do(v, b)
}

// start starts a system in a folder of its own. The server must be ended, also after an error.
func (v *server) start(s system, l level) (broker, error) {
	if v.setup.keyed && (s.program != "nsqmesh" || l == memory) {
		return nil, fmt.Errorf("%w: this benchmark sets keys only for durable topics of nsqmesh", errCannot)
	}
	if err := v.makeDir(); err != nil {
		return nil, err
	}
	b, err := s.start(v, l)
	if errors.Is(err, errCannot) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("start: %w\n%s", err, v.lastLog())
	}
	return b, nil
}
