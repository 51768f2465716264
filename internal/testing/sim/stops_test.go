package sim

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

const nodeStopped = "the node stopped before the job ended"

// runningJob publishes a job at one node, and returns once a worker at another or the same node has it. A second
// consumer waits at node 3.
func (w *world) runningJob(topic string, storedAt, workerAt int, timeout time.Duration) *job {
	j := &job{topic: topic, answer: "FIN", worker: w.subscribeBy(workerAt, topic, int(timeout.Milliseconds()), 1)}
	w.call(storedAt, nsqdPort, "POST /pub", "job", "topic", topic)
	j.id, _ = j.worker.next(patience)
	j.other = w.subscribeBy(3, topic, int(timeout.Milliseconds()), 1)
	return j
}

func (j *job) close() {
	j.worker.Close()
	j.other.Close()
}

// beginStop sends a node the signal to stop, and returns a function that waits for its end.
func (w *world) beginStop(node int) (awaitEnd func() time.Duration) {
	n := w.nodes[node]
	n.process.stop()
	return func() time.Duration {
		began := time.Now()
		w.halt(n)
		return time.Since(began)
	}
}

func (w *world) get(node int, port, path string, args ...string) string {
	return w.call(node, port, "GET "+path, "", args...).text
}

func TestStopWaitsForJobsOfEveryKind(t *testing.T) {
	byHand(t, "mesh nodes=3 delay=2ms sync=2ms stop-grace=1m\nwait for=6s", func(w *world, take func(string)) {
		policies := []string{
			`"durability":"memory"`, `"durability":"disk"`, `"replicas":3`, `"replicas":3,"max-in-flight":1`,
			`"key":"topic","home":"node1"`, `"key":"topic","home":"node1","replicas":3`, `"key":"topic","home":"node2","replicas":3`,
		}
		for i, settings := range policies {
			w.call(1, nsqdPort, "POST /policy/set", "{"+settings+"}", "pattern", fmt.Sprint("t", i, ".*"))
		}
		take("wait for=6s")
		var jobs []*job
		for i := range policies {
			for k, at := range [][2]int{{1, 1}, {1, 2}, {2, 1}} {
				jobs = append(jobs, w.runningJob(fmt.Sprint("t", i, ".", k), at[0], at[1], 10*time.Second))
			}
		}
		stopWork, awaitEnd := workOn(jobs), w.beginStop(1)
		take("wait for=25s")
		stopWork()
		for _, j := range jobs {
			j.worker.send(nil, "FIN", j.id)
		}
		if took := awaitEnd(); took > 2*time.Second {
			t.Errorf("the node ended %v after the last job", took)
		}
		take("start node=1\nwait for=15s")
		counts, _ := w.counts()
		for _, j := range jobs {
			_, again := j.other.next(time.Millisecond)
			if left := counts[[2]string{j.topic, "c"}]; j.id == "" || again == "job" || left.InFlight+left.Waiting+left.Deferred > 0 {
				t.Errorf("%s: after the FIN of %q another consumer got %q, and the channel has %+v", j.topic, j.id, again, left)
			}
			j.close()
		}
	})
}

// A leader fetches such an answer only with its next poll.
func TestStopKeepsAnAnswerThatCameJustBefore(t *testing.T) {
	byHand(t, "mesh nodes=3\npolicy topic=jobs replicas=3\nwait for=12s", func(w *world, take func(string)) {
		j := w.runningJob("jobs", 1, 2, 20*time.Second)
		defer j.close()
		take("stop node=1\nstart node=1\nwait for=10s")
		j.worker.send(nil, "FIN", j.id)
		take("wait for=2ms\nstop node=2\nwait for=12s")
		if _, again := j.other.next(time.Second); again == "job" {
			t.Error("the job came again")
		}
	})
}

func TestJobThatOutlastsTheGraceBlamesTheStop(t *testing.T) {
	byHand(t, `mesh nodes=3
policy topic=plain replicas=3 retry-delay=5m
policy topic=deduped replicas=3 dedupe=body home=node1
policy topic=keyed replicas=3 key=topic home=node1
policy topic=last max-attempts=1 dead-letter-topic=dead
policy topic=dead replicas=3
wait for=12s`, func(w *world, take func(string)) {
		const timeout = 20 * time.Second
		soon := []*job{w.runningJob("plain", 1, 1, timeout), w.runningJob("deduped", 1, 1, timeout)}
		late := []*job{w.runningJob("keyed", 1, 1, timeout), w.runningJob("relayed", 2, 1, timeout)}
		defer w.runningJob("last", 1, 1, timeout).close()
		wantAgain := func(jobs []*job, want bool) {
			t.Helper()
			for _, j := range jobs {
				if _, body := j.other.next(time.Millisecond); (body == "job") != want {
					t.Errorf("%s: got %q, want the job: %t", j.topic, body, want)
				}
			}
		}
		atOthers := func(path string, args ...string) string {
			return w.get(2, nsqdPort, path, args...) + w.get(3, nsqdPort, path, args...)
		}
		take("stop node=1\nwait for=2s")
		wantAgain(soon, true)
		wantAgain(late, false)
		take("wait for=17s")
		wantAgain(late, true)
		for _, j := range append(soon, late...) {
			if got := atOthers("/channel/errors", "topic", j.topic, "channel", "c"); !strings.Contains(got, nodeStopped) || strings.Contains(got, "a consumer o") {
				t.Errorf("%s has the errors %s", j.topic, got)
			}
			j.close()
		}
		if got := atOthers("/stats", "format", "json"); strings.Contains(got, `"timeout_count":1`) {
			t.Errorf("a worker is blamed for a timeout: %s", got)
		}
		if got := atOthers("/topic/peek", "topic", "dead"); !strings.Contains(got, nodeStopped) || !strings.Contains(got, `"worker"`) {
			t.Errorf("the dead letters are %s", got)
		}
	})
}

func TestOthersWorkOnDuringALongStop(t *testing.T) {
	long(t)
	byHand(t, `mesh nodes=5 raft-bootstrap-expect=5 stop-grace=1m
policy topic=jobs replicas=3
policy topic=idle* channel-idle-delete=10s
policy topic=pinned key=topic home=node1
create topic=jobs channel=c
wait for=30s`, func(w *world, take func(string)) {
		j, idle := w.runningJob("jobs", 1, 1, time.Minute), w.subscribeBy(1, "idle", 1000, 1)
		defer j.close()
		defer idle.Close()
		replicas := func() int { return strings.Count(w.get(1, nsqdPort, "/journals"), `"role"`) }
		isListed := func(args ...string) bool {
			return strings.Contains(w.get(2, lookupPort, "/lookup", append(args, "topic", "jobs")...), `"`+ip(1)+`"`)
		}
		before, awaitEnd := replicas(), w.beginStop(1)
		take("wait for=100ms")
		if isListed("for", "publish") {
			t.Error("publishers are sent to the stopping node")
		}
		began := time.Now()
		if idle.next(time.Minute); time.Since(began).Round(time.Second) != 5*time.Second {
			t.Errorf("the idle consumer was disconnected after %v", time.Since(began))
		}
		w.subscribeBy(2, "idle.elsewhere", 1000, 1).Close() // its consumer may now be trying node 1
		if a := w.call(2, nsqdPort, "POST /pub", "job", "topic", "pinned"); a.outcome == model.OK {
			t.Error("a topic that is pinned to the node got another home")
		}
		take("wait for=30s")
		if !isListed() || before == 0 || replicas() != before {
			t.Errorf("consumers find the node: %t; it has %d of its %d replicas", isListed(), replicas(), before)
		}
		if got := w.get(2, lookupPort, "/mesh"); !strings.Contains(got, `"stopping":true`) || !strings.Contains(got, `"voters_alive":4`) {
			t.Errorf("the mesh does not count the node as stopped: %s", got)
		}
		for _, topic := range []string{"idle", "idle.elsewhere"} {
			if got := w.get(2, lookupPort, "/channels", "topic", topic); !strings.Contains(got, `"c"`) {
				t.Errorf("the channel of %s is gone: %s", topic, got)
			}
		}
		w.nodes[1].process.server.Hurry()
		if took := awaitEnd(); took > time.Second {
			t.Errorf("the node ended %v after a second signal", took)
		}
		if got := w.get(2, lookupPort, "/mesh"); strings.Contains(got, `"stopping"`) || strings.Contains(got, `"draining":true`) {
			t.Errorf("the stop has not ended: %s", got)
		}
	})
}

func TestLongStopDismissesNewConsumersAsTheirLibrariesNeed(t *testing.T) {
	byHand(t, "mesh nodes=3 stop-grace=1m\nwait for=6s", func(w *world, take func(string)) {
		j := w.runningJob("jobs", 1, 1, time.Minute)
		defer j.close()
		awaitEnd := w.beginStop(1)
		take("wait for=6s")
		type ending struct {
			ok    bool
			after time.Duration
		}
		for identity, want := range map[string]ending{
			`{"user_agent":"go-nsq/1.1.0"}`:                          {after: 2 * time.Second},
			`{"user_agent":"go-nsq/1.1.0","report_duplicates":true}`: {},
			`{"user_agent":"nsqjs/0.13.0"}`:                          {ok: true},
		} {
			c, err := w.connect(context.Background(), 1)
			must(err)
			c.ask([]byte(identity), "IDENTIFY")
			began := time.Now()
			a := c.ask(nil, "SUB", "jobs", "c")
			c.next(patience)
			got := ending{a.outcome == model.OK, time.Since(began).Round(time.Second)}
			if got != want || strings.HasPrefix(a.text, "E_") {
				t.Errorf("%s got %q and %+v, want %+v", identity, a.text, got, want)
			}
			c.Close()
		}
		j.worker.send(nil, "FIN", j.id)
		awaitEnd()
	})
}

func TestWholeMeshEndsSoonAfterItsJobs(t *testing.T) {
	long(t)
	byHand(t, "mesh nodes=3 raft-bootstrap-expect=3 stop-grace=1m\npolicy topic=t* replicas=3\nwait for=12s", func(w *world, _ func(string)) {
		var jobs []*job
		for node := 1; node <= 3; node++ {
			jobs = append(jobs, w.runningJob(fmt.Sprint("t", node), node%3+1, node, time.Minute))
		}
		var stops sync.WaitGroup
		for i, j := range jobs {
			awaitEnd := w.beginStop(i + 1)
			stops.Go(func() {
				defer j.close()
				time.Sleep(time.Duration(3+2*i) * time.Second)
				j.worker.send(nil, "FIN", j.id)
				if took := awaitEnd(); took > 8*time.Second {
					t.Errorf("node %d ended %v after its job", i+1, took)
				}
			})
		}
		stops.Wait()
	})
}

// Node 1 has chosen its successor before that begins to stop too.
func TestStoppingNodeThatBecomesLeaderStoresAnswers(t *testing.T) {
	byHand(t, "mesh nodes=3 stop-grace=1m\npolicy topic=jobs replicas=3\nwait for=12s", func(w *world, take func(string)) {
		j := w.runningJob("jobs", 1, 1, time.Minute)
		defer j.close()
		for node := 2; node <= 3; node++ { // these jobs keep a majority running
			defer w.runningJob(fmt.Sprint("t", node), node, node, 10*time.Second).close()
		}
		w.beginStop(1)
		take("wait for=500ms")
		w.beginStop(2)
		w.beginStop(3)
		take("wait for=4s")
		j.worker.send(nil, "FIN", j.id)
		take("stop node=1\nstop node=2\nstop node=3\nstart node=1\nstart node=2\nstart node=3\nwait for=10s")
		counts, _ := w.counts()
		if left, found := counts[[2]string{"jobs", "c"}]; !found || left.InFlight+left.Waiting+left.Deferred > 0 {
			t.Errorf("after the FIN the channel exists: %t, and has %+v", found, left)
		}
	})
}

func TestCancelledDrainDoesNotReopenAStoppingNode(t *testing.T) {
	byHand(t, "mesh nodes=3 stop-grace=1m\npolicy topic=jobs durability=disk\nwait for=6s", func(w *world, take func(string)) {
		j := w.runningJob("jobs", 1, 1, time.Minute)
		defer j.close()
		w.call(1, nsqdPort, "POST /drain", "", "wait", "1m")
		awaitEnd := w.beginStop(1)
		take("wait for=2s")
		w.call(1, nsqdPort, "POST /drain/cancel", "")
		take("wait for=1s")
		w.call(1, nsqdPort, "POST /pub", "late", "topic", "jobs")
		if stats, _ := w.stats(1); stats.Topics[0].MessageCount != 1 {
			t.Errorf("the node has stored %d messages, want only the running job", stats.Topics[0].MessageCount)
		}
		if got := w.get(2, lookupPort, "/mesh"); !strings.Contains(got, `"draining":true`) {
			t.Errorf("publishers are sent to the node again: %s", got)
		}
		j.worker.send(nil, "FIN", j.id)
		awaitEnd()
	})
}

// The old leader stores no more answers then, and over slow links the new one takes a while to ask.
func TestStopKeepsAnAnswerThatMeetsTheChangeOfLeader(t *testing.T) {
	long(t)
	for _, at := range []string{"1975ms", "1990ms"} {
		byHand(t, "mesh nodes=3 delay=30ms sync=1ms\npolicy topic=jobs replicas=3\nwait for=12s", func(w *world, take func(string)) {
			j := w.runningJob("jobs", 1, 1, time.Minute)
			defer j.close()
			awaitEnd := w.beginStop(1)
			take("wait for=" + at)
			j.worker.send(nil, "FIN", j.id)
			awaitEnd()
			if _, again := j.other.next(5 * time.Second); again == "job" {
				t.Errorf("the job that ended after %s came again", at)
			}
		})
	}
}

func TestLastNodeKeepsIdleConsumersAndIgnoresEphemeralJobs(t *testing.T) {
	byHand(t, "mesh nodes=3 stop-grace=1m\nwait for=6s", func(w *world, take func(string)) {
		tail, err := w.connect(context.Background(), 1)
		must(err)
		defer tail.Close()
		tail.ask(nil, "SUB", "jobs", "tail#ephemeral")
		tail.send(nil, "RDY", 1)
		j, idle := w.runningJob("jobs", 1, 1, time.Minute), w.subscribeBy(1, "idle", 1000, 1)
		defer j.close()
		defer idle.Close()
		take("stop node=2\nstop node=3")
		began, awaitEnd := time.Now(), w.beginStop(1)
		if idle.next(10 * time.Second); time.Since(began) < 10*time.Second {
			t.Error("a consumer was sent away, although no other node serves")
		}
		j.worker.send(nil, "FIN", j.id)
		if took := awaitEnd(); took > 2*time.Second {
			t.Errorf("the node ended %v after its last job", took)
		}
	})
}

func TestLastWaitOfAStopEndsWithoutTheLeader(t *testing.T) {
	byHand(t, "mesh nodes=3 stop-grace=1m\npolicy topic=jobs replicas=3\nwait for=12s", func(w *world, take func(string)) {
		j := w.runningJob("jobs", 1, 1, time.Minute)
		defer j.close()
		awaitEnd := w.beginStop(1)
		take("wait for=4s\ncut node=1")
		j.worker.send(nil, "FIN", j.id)
		if took := awaitEnd(); took > 8*time.Second {
			t.Errorf("the node ended %v after its job", took)
		}
	})
}

func TestStoppingNodeTakesPublishesOfEveryKind(t *testing.T) {
	byHand(t, "mesh nodes=3 delay=2ms sync=2ms stop-grace=1m keys=3", func(w *world, take func(string)) {
		policies := []string{"", inMemory, "durability=disk", "replicas=3", "key=/key home=node2", "key=/key dedupe=/id replicas=3 home=node1"}
		forEach := func(step string) {
			for i := range policies {
				take(fmt.Sprint(step, " topic=t", i))
			}
		}
		for i, settings := range policies {
			take(fmt.Sprint("policy topic=t", i, " ", settings))
		}
		forEach("create")
		take("wait for=12s")
		j := w.runningJob("jobs", 1, 1, time.Minute)
		defer j.close()
		forEach("traffic count=20 every=50ms by=tcp")
		awaitEnd := w.beginStop(1)
		w.traffic.Wait()
		forEach("publish count=2 by=http defer=30s")
		j.worker.send(nil, "FIN", j.id)
		awaitEnd()
		take("start node=1\nwait for=12s") // it has stored durable messages itself until it had handed its journal over
		counts, _ := w.counts()
		for i, settings := range policies {
			if got := counts[[2]string{fmt.Sprint("t", i), "billing"}]; got.Waiting+got.Deferred != 22 {
				t.Errorf("with %q the channel has %+v, want all 22 messages", settings, got)
			}
		}
	})
}

func TestHomeDoesNotWaitForAJobThatSurvivesItsRestart(t *testing.T) {
	byHand(t, "mesh nodes=3 stop-grace=1m\npolicy topic=jobs key=topic home=node1\nwait for=6s", func(w *world, take func(string)) {
		j := w.runningJob("jobs", 1, 2, 20*time.Second)
		defer j.close()
		if took := w.beginStop(1)(); took > 2*time.Second {
			t.Errorf("the home has waited %v", took)
		}
		j.worker.send(nil, "FIN", j.id)
		take("start node=1")
		if _, again := j.other.next(25 * time.Second); again == "job" {
			t.Error("the job came again")
		}
	})
}

func TestStoppingNodeBecomesNoHome(t *testing.T) {
	byHand(t, "mesh nodes=3 stop-grace=1m\npolicy topic=keyed* key=topic\nwait for=6s", func(w *world, take func(string)) {
		j := w.runningJob("jobs", 1, 1, time.Minute)
		defer j.close()
		awaitEnd := w.beginStop(1)
		take("wait for=1s")
		for i := range 12 {
			if a := w.call(1, nsqdPort, "POST /pub", "x", "topic", fmt.Sprint("keyed", i)); a.outcome != model.OK {
				t.Errorf("the first publish to a new topic got %s", a.text)
			}
		}
		j.worker.send(nil, "FIN", j.id)
		awaitEnd()
	})
}

func TestDrainWaitsForJobsThatOtherNodesStore(t *testing.T) {
	byHand(t, "mesh nodes=3\npolicy topic=replicated replicas=3\nwait for=12s", func(w *world, take func(string)) {
		jobs := []*job{w.runningJob("relayed", 2, 1, time.Minute), w.runningJob("replicated", 1, 1, time.Minute)}
		idle := w.subscribeBy(1, "later", 60_000, 1)
		defer idle.Close()
		w.call(1, nsqdPort, "POST /drain", "", "wait", "1m")
		take("wait for=5s")
		w.call(2, nsqdPort, "POST /pub", "job", "topic", "later")
		began := time.Now()
		if _, got := idle.next(20 * time.Second); got == "job" || time.Since(began) >= 20*time.Second {
			t.Errorf("an idle consumer got %q after %v, want it sent away", got, time.Since(began))
		}
		take("wait for=10s")
		if got := w.get(1, nsqdPort, "/drain"); !strings.Contains(got, `"in_flight":2`) {
			t.Errorf("got the progress %s, want two jobs in flight", got)
		}
		for _, j := range jobs {
			j.worker.send(nil, "FIN", j.id)
			defer j.close()
		}
		take("wait for=500ms")
		late := w.subscribeBy(1, "later", 60_000, 1)
		defer late.Close()
		if _, got := late.next(5 * time.Second); got == "job" {
			t.Error("the node has begun a job on its way out")
		}
		w.halt(w.nodes[1])
		if counts, complete := w.counts(); len(unfinished(counts, complete)) != 1 {
			t.Errorf("got %q, want only the job that nobody has begun", unfinished(counts, complete))
		}
	})
}

func TestNodeThatStaysDeliversWhileItsDrainWaits(t *testing.T) {
	byHand(t, "mesh nodes=3", func(w *world, take func(string)) {
		first := w.runningJob("first", 2, 1, time.Minute)
		defer first.close()
		w.call(1, nsqdPort, "POST /drain", "", "wait", "1m", "stay", "true")
		take("wait for=8s")
		second := w.runningJob("second", 2, 1, time.Minute)
		defer second.close()
		waiting := w.get(1, nsqdPort, "/drain")
		first.worker.send(nil, "FIN", first.id)
		take("wait for=1s")
		if after := w.get(1, nsqdPort, "/drain"); !strings.Contains(waiting, `"in_flight":2`) || !strings.Contains(after, `"drained"`) {
			t.Errorf("got %s and then %s, want two jobs in flight, and the end after the first", waiting, after)
		}
	})
}
