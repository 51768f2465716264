package sim

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// jobLog records the jobs of a channel as its workers see them. Unlike the model, it also counts those of a node that has died.
type jobLog struct {
	mu            sync.Mutex
	running, most int
	began         int
	byOrigin      map[string]int
	work          time.Duration
	ready         int // of each worker
	workers       sync.WaitGroup
}

// startWorker consumes orders/jobs at a node until ctx ends. It works on all its messages at once.
func (w *world) startWorker(ctx context.Context, node int, log *jobLog) {
	c, err := w.connect(ctx, node)
	must(err)
	c.ask([]byte(`{"heartbeat_interval":5000,"output_buffer_size":-1}`), "IDENTIFY")
	c.ask(nil, "SUB", "orders", "jobs")
	c.send(nil, "RDY", log.ready)
	context.AfterFunc(ctx, func() { c.Close() })
	log.workers.Go(func() {
		for {
			c.SetReadDeadline(time.Now().Add(time.Hour))
			kind, data, err := c.read()
			if err != nil && ctx.Err() != nil {
				return
			}
			if err != nil {
				<-ctx.Done()
			} else if kind == messageFrame {
				id := string(data[10:26])
				log.note(string(data[26:]), 1)
				log.workers.Go(func() {
					sleep.For(ctx, log.work)
					log.note("", -1)
					c.send(nil, "FIN", id)
				})
			}
		}
	})
}

func (log *jobLog) note(origin string, change int) {
	log.mu.Lock()
	defer log.mu.Unlock()
	log.running += change
	log.most = max(log.most, log.running)
	if change > 0 {
		log.began++
		log.byOrigin[origin]++
	}
}

// during returns how many jobs begin in some time, and the most that have ever run at once.
func (log *jobLog) during(d time.Duration) (began, most int) {
	log.mu.Lock()
	log.began = 0
	log.mu.Unlock()
	time.Sleep(d)
	log.mu.Lock()
	defer log.mu.Unlock()
	return log.began, log.most
}

// withJobs publishes jobs at some nodes, each named after its node, and runs a test while workers at some nodes take them.
func (w *world) withJobs(each int, owners, workers []int, work time.Duration, test func(*jobLog)) {
	for _, node := range owners {
		w.call(node, nsqdPort, "POST /mpub", strings.Repeat(fmt.Sprintln(node), each), "topic", "orders")
	}
	ctx, stop := context.WithCancel(context.Background())
	log := &jobLog{work: work, ready: 50, byOrigin: map[string]int{}}
	defer log.workers.Wait()
	defer stop()
	for _, node := range workers {
		w.startWorker(ctx, node, log)
	}
	test(log)
}

func limitedMesh(mesh, storage, limit string) string {
	return fmt.Sprintf("mesh %s\npolicy topic=orders %s %s\ncreate topic=orders channel=jobs\nwait for=12s", mesh, storage, limit)
}

func TestModelDemandsTheWholeLimitAndNoMore(t *testing.T) {
	for name, c := range map[string]struct{ limit, publish, work string }{
		"a rate, with backlog on one node":     {"max-rate=20/s", "publish node=1 count=700", "100ms"},
		"nine at once, backlog on one node":    {"max-in-flight=9", "publish node=1 count=150", "3s"},
		"one at a time, backlog on every node": {"max-in-flight=1", "publish node=1 count=4\npublish node=2 count=4\npublish node=3 count=4", "1s"},
	} {
		script, err := Parse(fmt.Sprintf(`mesh nodes=3 delay=2ms
create topic=orders channel=billing
channel-policy topic=orders channel=billing %s
wait for=8s
publish node=2
publish node=3
%s
consume id=1 node=2 topic=orders channel=billing ready=30 work=%s
wait for=27s`, c.limit, c.publish, c.work))
		must(err)
		if breach, _ := Run(t, script, nil); breach != nil {
			t.Errorf("%s: %v", name, breach)
		}
	}
}

func TestMaxInFlightHoldsThroughTheEndOfANode(t *testing.T) {
	long(t)
	for _, storage := range []string{"durability=memory", "replicas=3", "replicas=3 key=/none key-in-flight=50"} {
		for _, end := range []string{"stop node=%d how=kill\nwait for=9s\nstart node=%[1]d", "stop node=%d how=power-cut", "drain node=%d"} {
			for node := 1; node <= 3; node++ { // one of them is the coordinator
				byHand(t, limitedMesh("nodes=4 delay=2ms", storage, "max-in-flight=2"), func(w *world, take func(string)) {
					w.withJobs(30, []int{1, 2, 3}, []int{4}, 7*time.Second, func(log *jobLog) {
						take("wait for=2s\n" + fmt.Sprintf(end, node) + "\nwait for=10s")
						if began, most := log.during(21 * time.Second); most != 2 || began < 5 {
							t.Errorf("%s, %q of node %d: %d jobs at once, and %d in three turns", storage, end, node, most, began)
						}
					})
				})
			}
		}
	}
}

func TestMaxRateHoldsThroughAFailover(t *testing.T) {
	long(t)
	for node := 1; node <= 3; node++ {
		byHand(t, limitedMesh("nodes=3 delay=10ms", "replicas=3", "max-rate=30/s"), func(w *world, take func(string)) {
			w.withJobs(500, []int{1, 2, 3}, []int{1 + node%3}, 0, func(log *jobLog) {
				for _, step := range []struct {
					take  string
					least int
				}{{"wait for=1s", 290}, {fmt.Sprintf("stop node=%d how=kill", node), 180}, {"wait for=1s", 290}} {
					take(step.take)
					if began, _ := log.during(10 * time.Second); began < step.least || began > 306 {
						t.Errorf("%d jobs in 10s after %q, want %d to 306", began, step.take, step.least)
					}
				}
			})
		})
	}
}

func TestEveryNodeOfAWideTopicGetsItsTurns(t *testing.T) {
	long(t)
	byHand(t, limitedMesh("nodes=18 delay=1ms", "", "max-in-flight=1"), func(w *world, take func(string)) {
		var all []int
		for _, n := range w.running() {
			all = append(all, n.number)
		}
		w.withJobs(10, all, []int{1, 2}, 200*time.Millisecond, func(log *jobLog) {
			take("wait for=2s")
			began, most := log.during(8 * time.Second)
			log.mu.Lock()
			defer log.mu.Unlock()
			if most != 1 || began < 33 || len(log.byOrigin) != len(all) {
				t.Errorf("%d jobs in 8s and %d at once, by node: %v", began, most, log.byOrigin)
			}
		})
	})
}

func TestRelayedJobsLeaveTheWorkersNodeItsPartOfALimit(t *testing.T) {
	byHand(t, limitedMesh("nodes=4 delay=1ms", "", "max-in-flight=3"), func(w *world, take func(string)) {
		w.withJobs(200, []int{2, 3, 4}, nil, 50*time.Millisecond, func(log *jobLog) {
			ctx, stop := context.WithCancel(context.Background())
			defer stop()
			log.ready = 1
			w.startWorker(ctx, 1, log)
			take("wait for=2s")
			w.call(1, nsqdPort, "POST /mpub", strings.Repeat("1\n", 200), "topic", "orders")
			began, _ := log.during(8 * time.Second)
			log.mu.Lock()
			defer log.mu.Unlock()
			if log.byOrigin["1"] < max(began/5, 20) {
				t.Errorf("%d jobs in 8s, by node: %v", began, log.byOrigin)
			}
		})
	})
}

// waitingJobs counts the messages of orders that the channel jobs has or will get.
func (w *world) waitingJobs() (sum int64) {
	for _, n := range w.running() {
		stats, _ := w.stats(n.number)
		for _, topic := range stats.Topics {
			if topic.Name != "orders" {
				continue
			}
			sum += topic.Depth
			for _, c := range topic.Channels {
				if c.Name == "jobs" {
					sum += c.Depth
				}
			}
		}
	}
	return sum
}

func TestDrainDropsNothingWithDropOldest(t *testing.T) {
	const channels = "create topic=orders channel=jobs\ncreate topic=orders channel=audit"
	for name, c := range map[string]struct{ storage, before, after string }{
		"memory":                {inMemory, channels, "wait"},
		"memory, restarted":     {inMemory, channels, "stop node=1\nstart node=1\nstop node=2\nstart node=2\nwait"},
		"before any channel":    {inMemory, "wait", "create topic=orders channel=jobs\nwait"},
		"durable, no channel":   {"", "wait", "create topic=orders channel=jobs\nwait"},
		"durable, killed":       {"durability=fsync", channels, "stop node=1 how=kill\nstart node=1\nstop node=2 how=kill\nstart node=2\nwait"},
		"durable, paused":       {"durability=disk", channels + "\npause topic=orders", "unpause topic=orders\nwait"},
		"replicated":            {"replicas=3", channels, "wait"},
		"drained a second time": {"durability=disk", channels, "drain node=2 wait=0s\nawait-drain"},
	} {
		first := fmt.Sprintf("mesh nodes=4\npolicy topic=orders max-depth=20 when-full=drop-oldest %s\n%s\nwait for=12s", c.storage, c.before)
		byHand(t, first, func(w *world, take func(string)) {
			publish := func(each int) (sum int64) {
				for _, n := range w.running() {
					w.call(n.number, nsqdPort, "POST /mpub", strings.Repeat("job\n", each), "topic", "orders")
					sum += int64(each)
				}
				return sum
			}
			want := publish(18)
			take("wait\ndrain node=4 wait=0s\nawait-drain\nwait\n" + c.after)
			want += publish(1)
			take("wait")
			if got := w.waitingJobs(); got != want {
				t.Errorf("%s: %d of %d messages are left", name, got, want)
			}
			w.withJobs(0, nil, []int{1}, 0, func(*jobLog) { take("wait") })
			take("wait")
			publish(30)
			if got := w.waitingJobs(); got != int64(20*len(w.running())) {
				t.Errorf("%s: after the consumer has caught up, %d nodes keep %d messages", name, len(w.running()), got)
			}
		})
	}
}

func TestHomeMovesWithoutLossToDropOldest(t *testing.T) {
	const limited = "policy node=3 topic=orders max-depth=20 when-full=drop-oldest "
	const fsync, replicated = "durability=fsync", "replicas=3"
	drain := func(node int) string { return fmt.Sprintf("drain node=%d wait=0s\nawait-drain\n", node) }
	pin := func(storage string) string { return limited + storage + " dedupe=/id home=node2\nwait for=10s\n" }
	for name, c := range map[string]struct {
		storage, move string
		nodes         int
		dropped       int64
	}{
		"drained twice": {fsync, drain(1) + drain(2), 3, 0},
		"pinned":        {fsync, pin(fsync), 3, 0},
		"paused":        {fsync, drain(1), 3, 0},
		"replicated":    {replicated, pin(replicated), 3, 0},
		// The next leader keeps the backlog as a full queue, so the last publish takes the place of one message.
		"next leader":         {replicated, pin(replicated) + drain(1) + drain(2), 4, 1},
		"paused, next leader": {replicated, pin(replicated) + drain(1) + drain(2), 4, 1},
	} {
		first := fmt.Sprintf("mesh nodes=%d\n%s\ncreate topic=orders channel=jobs\nwait for=12s", c.nodes, limited+c.storage)
		byHand(t, first, func(w *world, take func(string)) {
			publish := func(node, count int) {
				w.call(node, nsqdPort, "POST /mpub", strings.Repeat("job\n", count), "topic", "orders")
			}
			if strings.HasPrefix(name, "paused") {
				take("pause topic=orders\nwait")
			}
			for node := 1; node <= 3; node++ {
				publish(node, 18)
			}
			take(limited + c.storage + " dedupe=/id home=node1\nwait\n" + c.move + "wait")
			publish(3, 1)
			take("unpause node=3 topic=orders\nwait")
			if got, want := w.waitingJobs(), 3*18+1-c.dropped; got != want {
				t.Errorf("%s: %d of %d messages are left", name, got, want)
			}
			w.withJobs(0, nil, []int{3}, 0, func(*jobLog) { take("wait") })
			take("wait")
			publish(3, 30)
			if got := w.waitingJobs(); got != 20 {
				t.Errorf("%s: after the consumer has caught up, the home keeps %d messages", name, got)
			}
		})
	}
}

func TestHomeMakesRoomForTheBacklogOfItsSuccessor(t *testing.T) {
	const limited = "policy topic=orders durability=fsync max-depth=100 when-full=drop-oldest"
	byHand(t, "mesh nodes=2 delay=2ms\n"+limited+"\ncreate topic=orders channel=jobs\nwait", func(w *world, take func(string)) {
		for node := 1; node <= 2; node++ {
			w.call(node, nsqdPort, "POST /mpub", strings.Repeat("job\n", 60), "topic", "orders")
		}
		take(limited + " dedupe=/id home=node1\nwait\n" + limited + " dedupe=/id home=node2")
		for range 40 { // some arrive while the old home has both backlogs
			w.call(1, nsqdPort, "POST /pub", "job", "topic", "orders")
			take("wait for=5ms")
		}
		take("wait")
		if got := w.waitingJobs(); got != 160 {
			t.Errorf("%d of 160 messages are left", got)
		}
	})
}

func TestFullHomeKeepsItsLimitWhenItMoves(t *testing.T) {
	for _, storage := range []string{"durability=fsync", "replicas=3"} {
		limited := "policy topic=orders max-depth=20 when-full=drop-oldest dedupe=/id " + storage
		byHand(t, "mesh nodes=3\n"+limited+" home=node1\ncreate topic=orders channel=jobs\nwait for=12s", func(w *world, take func(string)) {
			for node := 1; node <= 3; node++ {
				take(fmt.Sprintf("%s home=node%d\nwait", limited, node))
				w.call(node, nsqdPort, "POST /mpub", strings.Repeat("job\n", 30), "topic", "orders")
				if got := w.waitingJobs(); got != 20 {
					t.Errorf("%s: home %d keeps %d messages", storage, node, got)
				}
			}
		})
	}
}
