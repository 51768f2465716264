package sim

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

// subscribeBy returns a connection to channel c with a timeout, in milliseconds, and a RDY.
func (w *world) subscribeBy(node int, topic string, timeout, ready int) *wire {
	c, err := w.connect(context.Background(), node)
	must(err)
	c.ask(fmt.Appendf(nil, `{"msg_timeout":%d}`, timeout), "IDENTIFY")
	c.ask(nil, "SUB", topic, "c")
	c.send(nil, "RDY", ready)
	return c
}

// workUntilCrash is a worker with a connection to some nodes, which handles its messages in turn. The poison ends it.
func (w *world) workUntilCrash(nodes []int, topic string, done map[string]bool) (crashed bool) {
	var conns []*wire
	for _, node := range nodes {
		c := w.subscribeBy(node, topic, 3000, 100)
		defer c.Close()
		conns = append(conns, c)
	}
	for last := time.Now(); time.Since(last) < 6*time.Second; {
		for _, c := range conns {
			id, body := c.next(50 * time.Millisecond)
			if id == "" {
				continue
			}
			if body == `{"k":"poison"}` {
				time.Sleep(300 * time.Millisecond)
				return true
			}
			done[body], last = true, time.Now()
			c.send(nil, "FIN", id)
		}
	}
	return false
}

func TestPoisonTakesNoOtherMessagesWithIt(t *testing.T) {
	long(t)
	const good = 12
	settings := []string{
		``, `,"retry-delay":"1s"`, `,"durability":"disk","max-in-flight":30`, `,"key":"/k","home":"node1"`, `,"replicas":3`,
	}
	byHand(t, "mesh nodes=3\nwait for=6s", func(w *world, _ func(string)) {
		var all sync.WaitGroup
		for i := range 4 * len(settings) {
			attempts := 2 + i%2
			policy := fmt.Sprintf(`{"max-attempts":%d,"requeue-on-disconnect":%t%s}`, attempts, i%4 > 1, settings[i/4])
			w.call(1, nsqdPort, "POST /policy/set", policy, "pattern", fmt.Sprint("t", i, ".*"))
			for k, at := range []struct{ owners, worker []int }{
				{[]int{1}, []int{1}}, {[]int{1}, []int{2}}, {[]int{1}, []int{1, 2}}, {[]int{1, 2, 3}, []int{2}},
			} {
				all.Go(func() {
					time.Sleep(6 * time.Second)
					topic, done, crashes := fmt.Sprint("t", i, ".", k), map[string]bool{}, 0
					position, most := 0, attempts
					if i%3 > 0 { // the poison is tried in a group first
						position, most = 4, attempts+1
					}
					for n := range good {
						if n == position {
							w.call(1, nsqdPort, "POST /pub", `{"k":"poison"}`, "topic", topic)
						}
						w.call(at.owners[n%len(at.owners)], nsqdPort, "POST /pub", fmt.Sprintf(`{"k":%d}`, n), "topic", topic)
					}
					for crashes <= most && w.workUntilCrash(at.worker, topic, done) {
						crashes++
					}
					if len(done) != good || crashes == 0 || crashes > most {
						t.Errorf("%s, %+v: %d of %d good messages were handled, with %d crashes", policy, at, len(done), good, crashes)
					}
				})
			}
		}
		all.Wait()
	})
}

func TestDurableSuspectsOutliveTheirNode(t *testing.T) {
	long(t)
	const good = 12
	for _, settings := range []string{`"durability":"disk"`, `"replicas":3,"requeue-on-disconnect":true`} {
		byHand(t, "mesh nodes=3\nwait for=6s", func(w *world, take func(string)) {
			w.call(1, nsqdPort, "POST /policy/set", `{"max-attempts":2,`+settings+`}`, "pattern", "t")
			time.Sleep(6 * time.Second)
			w.call(1, nsqdPort, "POST /pub", `{"k":"poison"}`, "topic", "t")
			for n := range good {
				w.call(1, nsqdPort, "POST /pub", fmt.Sprint(n), "topic", "t")
			}
			done, crashes := map[string]bool{}, 0
			for ; crashes <= 2 && w.workUntilCrash([]int{2}, "t", done); crashes++ {
				take("wait for=2s\nstop node=1 how=kill\nstart node=1\nwait for=20s")
			}
			if len(done) != good || crashes != 2 {
				t.Errorf("%s: %d of %d good messages were handled, with %d crashes", settings, len(done), good, crashes)
			}
		})
	}
}

func TestAbandonedMessagesComeAgainOnlyByPolicy(t *testing.T) {
	long(t)
	for name, c := range map[string]struct {
		worker int
		fault  string
		within time.Duration
	}{
		"a local consumer":        {1, "", time.Second},
		"a relayed consumer":      {2, "", time.Second},
		"its node is killed":      {2, "stop node=2 how=kill", 20 * time.Second},
		"its node loses power":    {2, "stop node=2 how=power-cut", 20 * time.Second},
		"its node restarts":       {2, "stop node=2 how=kill\nstart node=2", 20 * time.Second},
		"its node was the leader": {1, "stop node=1 how=kill", 20 * time.Second},
		"after a failover":        {2, "stop node=1 how=kill\nwait for=20s", time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			byHand(t, "mesh nodes=3\nwait for=6s", func(w *world, take func(string)) {
				w.call(1, nsqdPort, "POST /policy/set", `{"key":"topic","replicas":3,"home":"node1"}`, "pattern", "o*")
				w.call(1, nsqdPort, "POST /policy/set", `{"requeue-on-disconnect":true}`, "pattern", "on:c")
				time.Sleep(6 * time.Second)
				var workers, others []*wire
				for _, topic := range []string{"on", "off"} {
					worker := w.subscribeBy(c.worker, topic, 120_000, 1)
					w.call(1, nsqdPort, "POST /mpub", "first\nsecond", "topic", topic)
					worker.next(patience)
					workers, others = append(workers, worker), append(others, w.subscribeBy(3, topic, 120_000, 5))
				}
				time.Sleep(2 * time.Second)
				if c.fault != "" {
					take(c.fault)
				}
				for _, worker := range workers {
					worker.Close()
				}
				began := time.Now()
				if _, body := others[0].next(c.within); body != "first" {
					t.Errorf("with the policy the other consumer got %q", body)
				}
				t.Log("it came after", time.Since(began))
				if id, body := others[1].next(5 * time.Second); id != "" {
					t.Errorf("without the policy it got %q", body)
				}
			})
		})
	}
}

func TestEphemeralConsumerAtAnotherNodeNeedsNoMemoryQueue(t *testing.T) {
	byHand(t, "mesh nodes=2 mem-queue-size=0\nwait for=6s", func(w *world, _ func(string)) {
		for _, topic := range []string{"t", "t#ephemeral"} {
			c, err := w.connect(context.Background(), 2)
			must(err)
			c.ask(nil, "SUB", topic, "c#ephemeral")
			c.send(nil, "RDY", 100)
			time.Sleep(2 * time.Second)
			for batch := range 2 { // the first one creates the topic there
				w.call(1, nsqdPort, "POST /mpub", strings.Repeat("m\n", 50), "topic", topic)
				for n := range 50 {
					if id, _ := c.next(3 * time.Second); id == "" {
						t.Errorf("%s: %d of the 50 messages of batch %d came", topic, n, batch)
						break
					}
				}
			}
		}
	})
}
