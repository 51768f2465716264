package sim

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/queuetest"
)

// A sweep of errors takes a step again and again, and fails each file operation of that step in turn.
// The step must report its failure, or else its result must be whole. Once the disk works again, every
// message must come. The model excuses much on a failing disk, so the sweep keeps its own books.

var (
	errorStride = flag.Int("stride", 0, "a sweep of errors fails every nth operation; 0 takes a sample")
	firstError  = flag.Int("first", 0, "a sweep of errors begins with this operation")
)

// backlog is a topic that has messages on node 1.
type backlog struct {
	topic, policy string

	// raise is the policy that a raise gives it, if any. Its messages must then be in the journals of
	// that many disks.
	raise string
	disks int

	// inTopic is set if it has no channel before the end.
	inTopic bool

	// inDelayFiles is set if its deferred messages wait on disk, as they do while memory is short.
	inDelayFiles bool
}

// backlogs has each kind of storage. The memory topics overflow, and each topic has deferred messages.
var backlogs = []backlog{
	{topic: "memory"},
	{topic: "delayed", inDelayFiles: true},
	{topic: "delayed-raised", raise: "durability=fsync", disks: 1, inDelayFiles: true},
	{topic: "raised", raise: "durability=fsync", disks: 1},
	{topic: "unclaimed", raise: "replicas=3", disks: 2, inTopic: true},
	{topic: "disk", policy: "durability=disk", raise: "replicas=3", disks: 2},
	{topic: "fsync", policy: "durability=fsync"},
	{topic: "replicated", policy: "replicas=3"},
}

const (
	backlogLength = 6
	backlogDelay  = 25 * time.Second

	// stepTime is how long a step may take before it counts as failed.
	stepTime = 20 * time.Second
)

// errorSweep is a step, and the node whose disk fails in it.
type errorSweep struct {
	name   string
	victim int

	// only, if not empty, restricts the errors to the paths that contain it.
	only string

	// before and after surround the step. Errors begin only within it, and last until after has ended.
	before, after []func(*errorRun)
	step          func(*errorRun)
}

// startSweep goes on with the other steps, because a start must not hide from them what it could not read.
var startSweep = errorSweep{
	name: "start", victim: 1, before: []func(*errorRun){(*errorRun).stopAll}, step: (*errorRun).startAll,
	after: []func(*errorRun){(*errorRun).count, (*errorRun).backUp, (*errorRun).raise, (*errorRun).drain},
}

var errorSweeps = []errorSweep{
	startSweep,
	{name: "drain", victim: 1, step: (*errorRun).drain},
	{name: "drain-target", victim: 2, step: (*errorRun).drain},
	{name: "raise", victim: 1, step: (*errorRun).raise},
	{name: "backup", victim: 1, before: []func(*errorRun){(*errorRun).stopAll, (*errorRun).startAll, (*errorRun).recover}, step: (*errorRun).backUp},
}

func TestAStepFailsOrIsWholeWithAnErrorAtEachOperation(t *testing.T) {
	for i, s := range errorSweeps {
		for k, e := range []extent{failsFile, failsOnce, failsDisk} {
			t.Run(s.name+"/"+string(e), func(t *testing.T) {
				if i%3 != k || s.victim != 1 { // the quick tests take each step once
					long(t)
				}
				s.failInTurn(t, e)
			})
		}
	}
}

// failInTurn goes on until the step has no further operation. With -short it fails only one.
func (s errorSweep) failInTurn(t *testing.T, e extent) {
	const most = 5000 // a node that never stops must not keep the test going
	first, stride := *firstError, *errorStride
	if stride == 0 {
		first, stride = cmp.Or(first, 2), map[extent]int{failsFile: 13, failsOnce: 89, failsDisk: 131}[e]
	}
	for n := first; n < most; n += stride {
		r := s.try(t, e, n)
		if len(r.wrong) > 0 {
			t.Errorf("with -first=%d, at %q: %s; the trace is in %s", n, r.struck, strings.Join(r.wrong, "; "), r.save())
		}
		if r.struck == "" {
			if n == first || len(r.failed) > 0 {
				t.Errorf("operation %d has not come, and %q have failed without it; the trace is in %s", n, r.failed, r.save())
			}
			t.Logf("the step has at most %d operations", n)
			return
		}
		if t.Logf("%d: %s: %q failed", n, r.struck, r.failed); testing.Short() {
			return
		}
	}
	t.Fatalf("node %d is still busy after %d operations", s.victim, most)
}

// errorRun is one run of a sweep.
type errorRun struct {
	w     *world
	trace locked.Buffer

	// bodies holds the messages of each topic.
	bodies map[string][]string

	// struck is the operation that has failed, and failed names the steps that have reported a failure.
	struck string
	failed []string

	// mu guards the fields below.
	mu sync.Mutex

	// logged holds, by a message's name, the disks that have synced it to a journal.
	logged map[string]map[string]bool

	// wrong describes each broken promise, beginning with its name.
	wrong []string
}

// try takes the step once, with an error at its nth operation.
func (s errorSweep) try(t *testing.T, e extent, n int) *errorRun {
	r := &errorRun{bodies: map[string][]string{}, logged: map[string]map[string]bool{}}
	stalled := inWorld(t, Script{stepf("mesh nodes=3 mem-queue-size=2 durability=memory")}, &r.trace, func(w *world) {
		defer invariants.Handle(func(what string) { r.broken("invariant", "%s", what) })()
		if r.w = w; *traced {
			w.trace = os.Stdout
		}
		r.fill()
		for _, step := range s.before {
			step(r)
		}
		failure := &diskError{extent: e, victim: w.nodes[s.victim].disk, only: s.only, skip: n, seen: map[string]bool{}}
		r.setError(failure)
		s.step(r)
		r.struck = failure.stopCounting()
		for _, step := range s.after {
			if len(w.running()) == len(w.nodes) {
				step(r)
			}
		}
		r.setError(nil)
		r.consumeAll()
	})
	if stalled != "" {
		r.broken(Stalled, "%s", stalled)
	}
	return r
}

func (r *errorRun) setError(e *diskError) {
	r.w.say("> disks may fail: %v", e != nil)
	for _, n := range r.w.nodes {
		n.disk.erring.Store(e)
	}
}

func (r *errorRun) broken(promise, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wrong = append(r.wrong, promise+": "+fmt.Sprintf(format, args...))
}

// save writes the trace to a file that outlasts the test, and returns its path.
func (r *errorRun) save() string {
	file, err := os.CreateTemp("", "nsqmesh-errors-*.trace")
	must(err)
	_, err = file.WriteString(r.trace.String())
	must(cmp.Or(err, file.Close()))
	return file.Name()
}

// within reports whether a condition comes true in time.
func within(limit time.Duration, isDone func() bool) bool {
	for end := time.Now().Add(limit); time.Now().Before(end); {
		if time.Sleep(500 * time.Millisecond); isDone() {
			return true
		}
	}
	return false
}

// fill starts the mesh, and publishes the backlogs.
func (r *errorRun) fill() {
	w := r.w
	for range 3 {
		n := w.addNode()
		n.disk.logged = r.noteLogged
		w.boot(n)
	}
	for i, b := range backlogs {
		for k := range backlogLength {
			r.bodies[b.topic] = append(r.bodies[b.topic], fmt.Sprintf("m%04d", 1+i*backlogLength+k))
		}
		if b.inDelayFiles {
			r.writeDelayFiles(b.topic)
		}
		w.setPolicy(stepf("policy topic=%s %s", b.topic, b.policy))
		if !b.inTopic {
			w.create(stepf("create topic=%s", b.topic))
		}
	}
	r.recover()
	for _, b := range backlogs {
		for k := 0; k < backlogLength && !b.inDelayFiles; k++ {
			at := 1
			if b.policy == "replicas=3" { // so that each replica on node 1 has some
				at += k % len(w.nodes)
			}
			if a := w.send(at, b.topic, "tcp", r.bodies[b.topic][k:], delayOf(k)); a.outcome != model.OK {
				r.broken("publish", "%s", a.text)
			}
		}
	}
}

func delayOf(k int) time.Duration { return backlogDelay * time.Duration(k%2) }

// writeDelayFiles puts a topic's messages into the files of its channel, before node 1 opens those.
func (r *errorRun) writeDelayFiles(topic string) {
	var batch []message.Message
	for k, body := range r.bodies[topic] {
		now := time.Now()
		batch = append(batch, message.Message{ID: message.ID(k + 1), Body: body, Timestamp: now.UnixNano(), Due: now.Add(delayOf(k)).UnixNano()})
	}
	must(queuetest.WriteDiskQueue(r.w.nodes[1].disk.dir, topic, "billing", batch))
}

func (r *errorRun) noteLogged(dir string, names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		if r.logged[name] == nil {
			r.logged[name] = map[string]bool{}
		}
		r.logged[name][dir] = true
	}
}

func (r *errorRun) disksWith(body string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.logged[body])
}

// recover waits until each node leads its own journal.
func (r *errorRun) recover() { r.w.recover(Step{}) }

func (r *errorRun) stopAll() {
	for _, n := range r.w.running() {
		r.w.halt(n)
	}
}

// startAll starts the nodes that are down, or have ended by themselves.
func (r *errorRun) startAll() {
	for _, n := range r.w.members() {
		if n.process != nil {
			select {
			case <-n.process.ended:
			default:
				continue
			}
		}
		if r.w.boot(n); n.process == nil {
			r.failed = append(r.failed, "start")
		}
	}
}

// awaitState waits until all nodes answer, and what the commands would see meets a condition.
func (r *errorRun) awaitState(step string, isDone func(*admin.MeshState) bool) (s *admin.MeshState, succeeded bool) {
	succeeded = within(stepTime, func() bool {
		var err error
		s, err = r.w.meshState(r.w.nodes[3])
		return err == nil && s.Asked == len(r.w.nodes) && len(s.Missing) == 0 && isDone(s)
	})
	if !succeeded {
		r.failed = append(r.failed, step)
	}
	return s, succeeded
}

// count checks that a count which claims to be complete has all messages.
func (r *errorRun) count() {
	s, complete := r.awaitState("count", func(s *admin.MeshState) bool { return len(s.Uncounted) == 0 })
	for _, b := range backlogs {
		isWhole := func(t admin.TopicRow) bool { return t.Name == b.topic && t.Depth+t.Deferred >= backlogLength }
		if complete && !slices.ContainsFunc(s.Topics, isWhole) {
			r.broken("count", "messages of %s are missing, and it does not say so", b.topic)
		}
	}
}

// raise waits for the moves as nsqmesh policy change does.
func (r *errorRun) raise() {
	raised := slices.DeleteFunc(slices.Clone(backlogs), func(b backlog) bool { return b.raise == "" })
	for _, b := range raised {
		setting, value, _ := strings.Cut(b.raise, "=")
		body := fmt.Sprintf(`{"durability":"fsync",%q:%q}`, setting, value)
		if r.w.call(3, nsqdPort, "POST /policy/change", body, "pattern", b.topic).outcome != model.OK {
			r.failed = append(r.failed, "raise")
			return
		}
	}
	_, succeeded := r.awaitState("raise", func(s *admin.MeshState) bool {
		return !slices.ContainsFunc(s.Topics, func(t admin.TopicRow) bool { return t.Safety.Move != nil })
	})
	for _, b := range raised {
		if succeeded && slices.ContainsFunc(r.bodies[b.topic], func(body string) bool { return r.disksWith(body) < b.disks }) {
			r.broken("raise", "it has succeeded, and messages of %s do not have %s", b.topic, b.raise)
		}
	}
}

func (r *errorRun) backUp() {
	file, err := take(backup.Mesh{Client: backupClient{w: r.w}, Addresses: []string{ip(3) + nsqdPort}, Wait: stepTime})
	if r.w.say("  the backup ends: %v", err); err != nil {
		r.failed = append(r.failed, "backup")
		return
	}
	saved, _ := placesIn(file, false)
	for _, b := range backlogs {
		if b.policy != "" && slices.ContainsFunc(r.bodies[b.topic], func(body string) bool { return len(saved[body]) == 0 }) {
			r.broken("backup", "it has succeeded, and lacks messages of %s", b.topic)
		}
	}
}

// drain drains node 1. If that succeeds, the node and its disk are gone for good.
func (r *errorRun) drain() {
	w, n := r.w, r.w.nodes[1]
	var drain api.Drain
	w.call(1, nsqdPort, "POST /drain", "", "wait", "0s", "timeout", stepTime.String())
	if !within(patience, func() bool {
		return !w.call(1, nsqdPort, "GET /drain", "").into(&drain) || drain.State == "failed" || drain.State == "drained"
	}) {
		r.broken("progress", "the drain neither ends nor fails: %+v", drain)
	}
	if drain.State != "drained" {
		r.failed = append(r.failed, "drain")
		w.call(1, nsqdPort, "POST /drain/cancel", "")
		return
	}
	n.host.Crash()
	w.abandon(n)
	delete(w.nodes, 1)
}

// consumeAll checks that every message comes, without the restart of any node that runs.
func (r *errorRun) consumeAll() {
	r.startAll()
	var got sync.Map
	for _, n := range r.w.running() {
		for _, b := range backlogs {
			go r.consume(n.number, b.topic, &got)
		}
	}
	owed := maps.Clone(r.bodies)
	if !within(patience, func() bool {
		maps.DeleteFunc(owed, func(_ string, bodies []string) bool {
			return !slices.ContainsFunc(bodies, func(body string) bool { _, came := got.Load(body); return !came })
		})
		return len(owed) == 0
	}) {
		r.broken("lost", "messages of %q never come, after failures of %q", slices.Sorted(maps.Keys(owed)), r.failed)
	}
}

// consume finishes the messages of a topic and stores their bodies in got, until the run ends.
func (r *errorRun) consume(node int, topic string, got *sync.Map) {
	const idAt, bodyAt = 10, 26
	for ; r.w.lasting.Err() == nil; time.Sleep(time.Second) {
		c, err := r.w.connect(r.w.lasting, node)
		if err != nil {
			continue
		}
		c.send(nil, "SUB", topic, "billing")
		c.send(nil, "RDY", backlogLength)
		for kind, data, err := c.read(); err == nil; kind, data, err = c.read() {
			if kind == messageFrame {
				r.w.say("  %s delivers %s of %s", nodeName(node), data[bodyAt:], topic)
				got.Store(string(data[bodyAt:]), nil)
				c.send(nil, "FIN", string(data[idAt:bodyAt]))
			}
		}
		c.Close()
	}
}
