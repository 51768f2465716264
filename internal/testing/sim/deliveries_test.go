package sim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"
)

// job is a topic with two messages, of which a worker has the first while the leader changes. A second consumer waits for what comes then.
type job struct {
	topic, answer string
	worker, other *wire
	id            string
}

// finishEarly is a FIN right after the fault. The other answers come at the end.
const finishEarly = "early"

// next returns the id and the body of a message that has come to a consumer, or nothing.
func (c *wire) next(wait time.Duration) (id, body string) {
	c.SetReadDeadline(time.Now().Add(wait))
	kind, data, err := c.read()
	if err != nil || kind != messageFrame {
		return "", string(data)
	}
	return string(data[10:26]), string(data[26:])
}

func (w *world) beginJob(topic, answer string, node int) *job {
	subscribe := func(node int) *wire {
		c, err := w.connect(context.Background(), node)
		must(err)
		c.ask([]byte(`{"msg_timeout":5000}`), "IDENTIFY")
		c.ask(nil, "SUB", topic, "c")
		c.send(nil, "RDY", 1)
		return c
	}
	j := &job{topic: topic, answer: answer, worker: subscribe(node)}
	w.call(node, nsqdPort, "POST /mpub", "first\nsecond", "topic", topic)
	j.id, _ = j.worker.next(patience)
	j.worker.send(nil, "RDY", 0)
	j.other = subscribe(min(node, 2))
	if answer == finishEarly {
		j.other.send(nil, "RDY", 0)
	}
	return j
}

// workOn keeps jobs from timing out, until stop is called.
func workOn(jobs []*job) (stop func()) {
	done := make(chan struct{})
	go func() {
		for {
			for _, j := range jobs {
				j.other.send(nil, "NOP")
				if j.answer != "" {
					j.worker.send(nil, "TOUCH", j.id)
				}
			}
			select {
			case <-done:
				return
			case <-time.After(time.Second):
			}
		}
	}()
	return func() { done <- struct{}{} }
}

// The model allows duplicates after a fault, so this test judges by itself.
func TestDeliveryOutlivesItsLeader(t *testing.T) {
	for name, c := range map[string]struct {
		replicas     int
		fault, after string
		workers      []int
	}{
		"stop":      {3, "stop node=1 how=cleanly", "start node=1", []int{2, 3}},
		"power cut": {3, "stop node=1 how=power-cut", "start node=1", []int{2, 3}},
		"drain":     {3, "join\ndrain node=1 wait=1s then=leave", "wait", []int{2, 3}},
		"restart":   {1, "stop node=1 how=kill", "start node=1", []int{3}},
		"split":     {3, "cut node=1\ncut node=2", "heal", []int{1, 2, 3}},
		"alone":     {3, "stop node=2 how=kill\nstop node=3 how=kill", "start node=2", []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "power cut" {
				long(t)
			}
			script, err := Parse("mesh nodes=3\nwait for=6s\n" + c.fault + "\nwait for=8s\n" + c.after + "\nwait for=20s")
			if err != nil {
				t.Fatal(err)
			}
			if stalled := inWorld(t, script, nil, func(w *world) {
				take := func(steps []Step) {
					for _, s := range steps {
						verbs[s.Verb].take(w, s)
					}
				}
				take(script[:2])
				jobs := w.beginJobs(c.replicas, c.workers)
				stop := workOn(jobs)
				time.Sleep(time.Second / 4)
				take(script[2 : len(script)-3])
				stop()
				for _, j := range jobs {
					if j.answer == finishEarly {
						j.worker.send(nil, "FIN", j.id)
						j.answer = ""
					}
				}
				stop = workOn(jobs)
				take(script[len(script)-3:])
				stop()
				endJobs(t, jobs)
			}); stalled != "" {
				t.Fatal(stalled)
			}
		})
	}
}

func (w *world) beginJobs(replicas int, workers []int) (jobs []*job) {
	for kind, limit := range map[string]string{"keyed": `"key":"topic"`, "limited": `"max-in-flight":1`, "last": `"key":"topic","max-attempts":1`} {
		w.call(1, nsqdPort, "POST /policy/set", fmt.Sprintf(`{%s,"replicas":%d,"home":"node1"}`, limit, replicas), "pattern", kind+"*")
	}
	time.Sleep(6 * time.Second)
	for _, kind := range []string{"keyed", "limited"} {
		for _, node := range workers {
			for i, answer := range []string{finishEarly, "FIN", "REQ"} {
				jobs = append(jobs, w.beginJob(fmt.Sprint(kind, node, ".", i), answer, node))
			}
		}
	}
	for _, node := range workers { // a job that became a dead letter would free its key
		jobs = append(jobs, w.beginJob(fmt.Sprint("last", node), "FIN", node))
	}
	return jobs
}

func endJobs(t *testing.T, jobs []*job) {
	for _, j := range jobs {
		if _, body := j.other.next(time.Millisecond); body != "" {
			t.Errorf("%s: another consumer got %q while the worker had its message", j.topic, body)
		}
		if j.answer != "" {
			j.worker.send(nil, j.answer, j.id, 0)
		}
	}
	for _, j := range jobs {
		want := []string{"second"}
		if j.answer == "REQ" {
			want = []string{"first", "second"}
		}
		var got []string
		j.other.send(nil, "RDY", 1)
		for range want {
			id, body := j.other.next(4 * time.Second) // less than a timeout
			j.other.send(nil, "FIN", id)
			got = append(got, body)
		}
		slices.Sort(got)
		if _, failure := j.worker.next(time.Millisecond); !slices.Equal(got, want) || failure != "" {
			t.Errorf("%s: after the answer came %q, want %q; the worker got %q", j.topic, got, want, failure)
		}
		j.worker.Close()
		j.other.Close()
	}
}

// inMesh runs a test with three nodes. do takes the steps of a script.
func inMesh(t *testing.T, test func(w *world, do func(steps string))) {
	parse := func(steps string) Script {
		script, err := Parse("mesh nodes=3\n" + steps)
		must(err)
		return script
	}
	begin := parse("wait for=6s")
	stalled := inWorld(t, begin, nil, func(w *world) {
		take := func(steps Script) {
			for _, s := range steps {
				verbs[s.Verb].take(w, s)
			}
		}
		take(begin)
		test(w, func(steps string) { take(parse(steps)[1:]) })
	})
	if stalled != "" {
		t.Fatal(stalled)
	}
}

// patientWorker returns a consumer with a timeout of ten minutes.
func (w *world) patientWorker(node int, topic string) *wire {
	c, err := w.connect(context.Background(), node)
	must(err)
	c.ask([]byte(`{"msg_timeout":600000,"heartbeat_interval":60000}`), "IDENTIFY")
	c.ask(nil, "SUB", topic, "c")
	c.send(nil, "RDY", 5)
	return c
}

func TestAnswerCountsWithoutTheRelayThatBroughtTheMessage(t *testing.T) {
	for name, fault := range map[string]func(*world, func(string)){
		"long cut": func(_ *world, do func(string)) { do("cut node=3\nwait for=80s\nheal") },
		"drain": func(w *world, _ func(string)) {
			w.call(1, nsqdPort, "POST /drain", "", "wait", "1s", "timeout", "5s", "stay", "true")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, func(w *world, do func(string)) {
				do("policy topic=jobs durability=fsync\ncreate topic=jobs channel=c\nwait")
				worker := w.patientWorker(3, "jobs")
				defer worker.Close()
				w.call(1, nsqdPort, "POST /pub", "job", "topic", "jobs")
				id, _ := worker.next(patience)
				fault(w, do)
				do("wait for=15s")
				if _, body := worker.next(time.Millisecond); body == "job" {
					t.Error("the job came again")
				}
				worker.send(nil, "FIN", id)
				do("wait for=2s")
				counts, complete := w.counts()
				if left := counts[[2]string{"jobs", "c"}]; !complete || id == "" || left.InFlight+left.Waiting+left.Deferred > 0 {
					t.Errorf("after the FIN of %q the channel has %+v", id, left)
				}
			})
		})
	}
}

func TestDeadLettersOfAllNodesKeepTheOrderAndLimitOfTheirTopic(t *testing.T) {
	inMesh(t, func(w *world, do func(string)) {
		do("policy topic=dead key=topic home=node1 max-depth=2\npolicy topic=jobs max-attempts=1 dead-letter-topic=dead\n" +
			"create topic=dead channel=c\ncreate topic=jobs channel=c\nwait")
		failing := w.patientWorker(3, "jobs")
		defer failing.Close()
		for i, node := range []int{2, 3, 2} {
			w.call(node, nsqdPort, "POST /pub", fmt.Sprint(i), "topic", "jobs")
			id, _ := failing.next(patience)
			failing.send(nil, "REQ", id, 0)
			do("wait for=1s")
		}
		if counts, _ := w.counts(); counts[[2]string{"dead", "c"}].Waiting != 2 {
			t.Errorf("got %+v, want two letters and one that waits for room", counts)
		}
		reader := w.patientWorker(2, "dead")
		defer reader.Close()
		for i := range 3 {
			id, body := reader.next(5 * time.Second)
			if _, second := reader.next(time.Second); body != fmt.Sprint(i) || second != "" {
				t.Errorf("got %q and %q, want %d alone", body, second, i)
			}
			reader.send(nil, "FIN", id)
		}
	})
}
