package queue

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	smallLimit = 8 << 20 // a budget of 2 MB
	largeBody  = 20_000
)

// smallNode is a broker with little memory, in a synctest bubble.
type smallNode struct {
	*Broker
	t *testing.T
}

func onSmallNode(t *testing.T, test func(*testing.T, smallNode)) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MemoryLimit = smallLimit
		n := smallNode{loadBroker(t, o), t}
		test(t, n)
		n.checkEmptied()
		for _, topic := range n.Topics() {
			if err := n.DeleteTopic(topic.name); err != nil && !errors.Is(err, ErrTopicNotFound) { // an ephemeral one may be gone
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if used := n.Memory().Used; used != 0 {
			t.Errorf("%d bytes are counted without a topic", used)
		}
	})
}

// checkEmptied drops all messages, and checks that the queues then take nothing of the budget.
func (n smallNode) checkEmptied() {
	for _, topic := range n.Topics() {
		topic.Empty()
		for _, c := range topic.Channels() {
			for synctest.Wait(); c.contents.lessSafe(math.MaxInt) > 0; synctest.Wait() { // some may be on their way to disk
				c.Empty()
			}
		}
	}
	time.Sleep(2 * time.Minute)
	if !n.options.budget.IsEmpty() {
		n.t.Errorf("%d bytes are counted without a message", n.Memory().Used)
	}
}

func (n smallNode) channel(topic, name string) *Channel {
	return channelOf(n.t, topicOf(n.t, n.Broker, topic), name)
}

// publish publishes count messages of largeBody bytes, one by one, and checks the node's memory.
func (n smallNode) publish(topic string, count int, delay time.Duration) {
	n.t.Helper()
	for range count {
		m := message.Message{Body: strings.Repeat("x", largeBody)}
		if delay > 0 {
			m.Due = time.Now().Add(delay).UnixNano()
		}
		if err := topicOf(n.t, n.Broker, topic).Put([]message.Message{m}); err != nil {
			n.t.Fatal(err)
		}
	}
	n.checkMemory()
}

// checkMemory counts the bodies in memory, independently of the budget.
func (n smallNode) checkMemory() {
	n.t.Helper()
	held := map[message.ID]int{}
	for _, topic := range n.Topics() {
		queues := []*contents{&topic.queue.contents}
		for _, c := range topic.Channels() {
			queues = append(queues, &c.contents)
		}
		for _, q := range queues {
			q.mu.Lock()
			for _, m := range q.list(everything) {
				held[m.ID] = len(m.Body)
			}
			q.mu.Unlock()
		}
	}
	sum := 0
	for _, size := range held {
		sum += size
	}
	if sum > smallLimit*2/5 {
		n.t.Fatalf("%d bytes of bodies are in memory, with a limit of %d", sum, smallLimit)
	}
}

// work passes a consumer's messages to answer for a while, and returns how many they were.
func (n smallNode) work(s *Subscription, d time.Duration, answer func([]message.ID)) (count int) {
	n.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		synctest.Wait()
		if got := take(s); len(got) > 0 {
			count += len(got)
			answer(message.IDs(got))
			continue
		}
		n.checkMemory()
		time.Sleep(d / 50)
	}
	return count
}

func (n smallNode) finish(s *Subscription, d time.Duration) int {
	return n.work(s, d, func(ids []message.ID) { s.Finish(ids, noFailure(n.t)) })
}

// fill fills the budget with messages that cannot give way.
func (n smallNode) fill() { n.publish("filler#ephemeral", 150, 0) }

func requeueAfter(t *testing.T, s *Subscription, delay time.Duration) func([]message.ID) {
	return func(ids []message.ID) { s.Requeue(ids, slices.Repeat([]time.Duration{delay}, len(ids)), noFailure(t)) }
}

func TestBacklogsShareOneBudget(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		n.channel("away", "c")
		n.channel("paused", "c").Pause(true)
		topics := []string{"away", "paused", "without-channel"}
		for _, topic := range topics {
			n.publish(topic, 150, 0)
		}
		if m := n.Memory(); m.Used < m.Budget/2 || m.Used > m.Budget*5/8 || m.Slows || m.Drops {
			t.Errorf("got %+v, want half of the budget in use, and nobody held back", m)
		}
		for _, topic := range slices.Backward(topics) {
			n.channel(topic, "c").Pause(false)
			if got := len(drain(t, n.channel(topic, "c"))); got != 150 {
				t.Errorf("got %d messages of %s, want 150", got, topic)
			}
		}
	})
}

func TestChannelsShareBodiesInTheBudget(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		var channels []*Channel
		for i := range 10 {
			channels = append(channels, n.channel("t", fmt.Sprint("c", i)))
		}
		n.publish("t", 20, 0)
		n.publish("t", 20, time.Hour)
		for _, c := range channels {
			if used := n.Memory().Used; used < 40*largeBody || used > 50*largeBody || c.contents.disk.Depth() > 0 {
				t.Fatalf("%d bytes are counted for bodies of %d", used, 40*largeBody)
			}
			if err := c.Empty(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestSharedBodiesCountOnceOnTheirWayToDisk(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		var queues []*contents
		for i := range 10 {
			queues = append(queues, &n.channel("t", fmt.Sprint("c", i)).contents)
		}
		n.publish("t", 30, 0)
		for _, q := range queues { // as in requeueAndUnlock, while the disk is slow
			q.mu.Lock()
			q.footprint.writing = int64(bodyBytes(q.memory.Extract(q.memory.Len(), nil)))
			q.charge()
			q.footprint.writing = 0
			q.mu.Unlock()
		}
		if used := n.Memory().Used; used < 30*largeBody || used > 40*largeBody {
			t.Errorf("%d bytes are counted for bodies of %d", used, 30*largeBody)
		}
		for _, q := range queues { // the writes end
			q.mu.Lock()
			q.unlockAndWake()
		}
	})
}

func TestChannelsThatKeepUpIgnoreFullBudget(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		keepUp := func(topic string, mostOnDisk int64) {
			for i, name := range []string{"c", "c#ephemeral"} {
				c := n.channel(fmt.Sprint(topic, i), name)
				s, _ := subscribe(t, c, 1, Terms{})
				for range 20 {
					n.publish(c.topic, 3, 0)
					onDisk := c.contents.disk.stored()
					if got := n.finish(s, time.Millisecond); onDisk > mostOnDisk || got != 3 {
						t.Fatalf("%s/%s delivered %d of 3 messages, and had %d on disk", c.topic, name, got, onDisk)
					}
				}
			}
		}
		n.publish("backlog", 150, 0)
		keepUp("beside-backlog", 0)
		for i := range 10 { // their consumers hang
			s, _ := subscribe(t, n.channel(fmt.Sprint("t", i), "c"), 2500, Terms{})
			n.publish(fmt.Sprint("t", i), 20, 0)
			n.work(s, time.Second, func([]message.ID) {})
		}
		keepUp("beside-hanging", 3)
	})
}

func TestHangingConsumerSlowsItsChannel(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		c := n.channel("t", "c")
		n.publish("t", 400, 0)
		s, _ := subscribe(t, c, 2500, Terms{})
		var held []message.ID
		n.work(s, 10*time.Second, func(ids []message.ID) { held = append(held, ids...) })
		if !n.Memory().Slows || c.stats().Throttled != "memory" {
			t.Errorf("got %+v and %q, which do not show that the channel is held back", n.Memory(), c.stats().Throttled)
		}
		s.Finish(held, noFailure(t))
		if got := len(held) + n.finish(s, time.Second); got != 400 {
			t.Errorf("got %d messages, want 400", got)
		}
	})
}

func TestRetriesWaitOnDisk(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		c := n.channel("t", "c")
		n.publish("t", 400, 0)
		s, _ := subscribe(t, c, 10, Terms{})
		if got := n.work(s, 50*time.Second, requeueAfter(t, s, time.Minute)); got != 400 {
			t.Fatalf("got %d deliveries before the first retry is due, want 400", got)
		}
		if got := c.stats(); got.Deferred != 400 || got.Depth != 0 {
			t.Errorf("got %d deferred and %d waiting, want all deferred", got.Deferred, got.Depth)
		}
		if got := n.finish(s, 20*time.Second); got != 400 {
			t.Errorf("got %d retries, want 400", got)
		}
	})
}

// burst publishes count tiny messages at once, and passes those that the consumer then gets to answer.
func (n smallNode) burst(s *Subscription, count int, answer func([]message.ID)) {
	n.t.Helper()
	if err := topicOf(n.t, n.Broker, s.channel.topic).Put(slices.Repeat([]message.Message{{Body: "x"}}, count)); err != nil {
		n.t.Fatal(err)
	}
	var ids []message.ID
	for before := -1; before < len(ids); {
		synctest.Wait()
		before, ids = len(ids), append(ids, message.IDs(take(s))...)
	}
	answer(ids)
}

func TestBurstsLeaveNoMemoryBehind(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		n.fill()
		before := n.Memory().Used
		for i := range 30 {
			s, _ := subscribe(t, n.channel(fmt.Sprint("t", i), "c"), 2500, Terms{})
			n.burst(s, 500, func(ids []message.ID) { s.Finish(ids, noFailure(t)) })
			time.Sleep(100 * time.Millisecond)
		}
		if left := n.Memory().Used - before; left > smallLimit/32 {
			t.Errorf("channels without messages take %d bytes", left)
		}
	})
}

func TestRetriesOfManyChannelsStopGrowing(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		var failing [20]*Subscription
		for i := range failing {
			failing[i], _ = subscribe(t, n.channel(fmt.Sprint("t", i), "c"), 2500, Terms{})
		}
		sound, _ := subscribe(t, n.channel("sound", "c"), 2500, Terms{})
		round := func(count int) {
			for _, s := range failing {
				n.burst(s, count, requeueAfter(t, s, time.Hour))
			}
			time.Sleep(2 * time.Second)
		}
		for range 5 {
			round(500)
		}
		for range 80 { // slowed channels still take a few
			round(1)
		}
		if m := n.Memory(); m.Used > smallLimit*3/8 || !m.Slows {
			t.Errorf("got %+v, want channels that are slowed before they exceed the budget by half", m)
		}
		// Well above the guarantee. The exact share depends on the order in which the others were slowed.
		const batch = 200
		n.burst(sound, batch, func(ids []message.ID) {
			if len(ids) != batch {
				t.Errorf("a channel that keeps up got %d of %d messages at once", len(ids), batch)
			}
		})
		round(80) // more than a slowed channel takes meanwhile
		waiting := int(failing[0].channel.stats().Depth)
		if got := n.finish(failing[0], time.Minute); got != waiting || got == 0 {
			t.Errorf("a repaired consumer got %d of the %d messages that are due", got, waiting)
		}
	})
}

func TestLongDelaysOnDiskBlockNothing(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		s, _ := subscribe(t, n.channel("t", "c"), 1, Terms{})
		n.publish("t", 300, time.Hour)
		n.publish("t", 5, time.Minute)
		n.publish("t", 3, 0)
		for _, step := range []struct {
			time time.Duration
			want int
		}{{time.Millisecond, 3}, {59 * time.Second, 0}, {5 * time.Second, 5}, {58 * time.Minute, 0}, {2 * time.Minute, 300}} {
			if got := n.finish(s, step.time); got != step.want {
				t.Fatalf("got %d messages in the next %v, want %d", got, step.time, step.want)
			}
		}
	})
}

func TestTooManyDelaysAreRefused(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		c, topic := n.channel("t", "c"), topicOf(t, n.Broker, "t")
		var err error
		accepted := -100
		for ; err == nil && accepted < 100_000; accepted += 100 {
			err = topic.Put(slices.Repeat([]message.Message{{Body: "x", Due: time.Now().Add(time.Minute).UnixNano()}}, 100))
		}
		if !errors.Is(err, ErrFull) || !n.Memory().Refuses {
			t.Fatalf("got %v after %d deferred messages, want a refusal", err, accepted)
		}
		publish(t, topic, "not deferred")
		time.Sleep(2 * time.Minute)
		n.publish("t", 1, time.Millisecond)
		if got := len(drain(t, c)); got != accepted+2 {
			t.Errorf("got %d messages, want %d", got, accepted+2)
		}
	})
}

func TestEphemeralQueuesLeaveRoomForDelays(t *testing.T) {
	stall := func(n smallNode, topic string, listeners, ready int) {
		for i := range listeners {
			s, _ := subscribe(n.t, n.channel(topic, fmt.Sprint("c", i, "#ephemeral")), ready, Terms{})
			defer take(s)
		}
		n.publish(topic, 150, 0)
	}
	for name, fill := range map[string]func(smallNode){
		"a stalled listener":         func(n smallNode) { stall(n, "events", 1, 1) },
		"with all of them in flight": func(n smallNode) { stall(n, "events", 1, 2500) },
		"several of one topic":       func(n smallNode) { stall(n, "events", 5, 1) },
		"an ephemeral topic":         smallNode.fill,
		"those of several topics": func(n smallNode) {
			for i := range 5 {
				stall(n, fmt.Sprint("events", i), 1, 1)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSmallNode(t, func(t *testing.T, n smallNode) {
				fill(n)
				m := n.Memory()
				if m.Used < m.Budget {
					t.Fatalf("got %+v, want a full budget", m)
				}
				listener, _ := subscribe(t, n.channel("news", "c#ephemeral"), 2500, Terms{})
				topic := topicOf(t, n.Broker, n.channel("reminders", "c").topic)
				reminders := slices.Repeat([]message.Message{{Body: "x", Due: time.Now().Add(time.Hour).UnixNano()}}, 1000)
				for index := int64(0); index < m.Budget/2; index += int64(len(reminders)) * diskDelayCost {
					if err := topic.Put(slices.Clone(reminders)); err != nil {
						t.Fatalf("with an index of %d bytes: %v", index, err)
					}
				}
				const batch = 200 // well above the guarantee
				n.burst(listener, batch, func(ids []message.ID) {
					if len(ids) != batch {
						t.Errorf("a listener that keeps up got %d of %d messages", len(ids), batch)
					}
				})
			})
		})
	}
}

func TestEphemeralChannelKeepsItsRetries(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		c := n.channel("t", "c#ephemeral")
		s, _ := subscribe(t, c, 10, Terms{})
		failed := 0
		for range 30 {
			n.publish("t", 10, 0)
			failed += n.work(s, time.Millisecond, requeueAfter(t, s, time.Minute))
		}
		lost, shown := int(c.stats().Lost.Overflowed), n.Memory().Drops
		if got := n.finish(s, 2*time.Minute); got != failed || got+lost != 300 || !shown {
			t.Errorf("got %d of %d retries, and %d of 300 messages overflowed", got, failed, lost)
		}
	})
}

func TestChannelThatStopsGivesMemoryBack(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		var consumers [10]*Subscription
		for i := range consumers {
			consumers[i], _ = subscribe(t, n.channel(fmt.Sprint("t", i), "c"), 20, Terms{})
		}
		n.fill()
		before := n.Memory().Used
		for _, s := range consumers {
			n.publish(s.channel.topic, 20, 0)
			s.Close()
		}
		borrowed := n.Memory().Used - before
		time.Sleep(time.Minute)
		if left := n.Memory().Used - before; borrowed < smallLimit/16 || left > smallLimit/32 {
			t.Errorf("%d of %d borrowed bytes are still in memory", left, borrowed)
		}
		for i := range 10 {
			if got := len(drain(t, n.channel(fmt.Sprint("t", i), "c"))); got != 20 {
				t.Errorf("got %d messages, want 20", got)
			}
		}
	})
}

func TestGivingMemoryBackKeepsTheMessagesOfTheSameMoment(t *testing.T) {
	for _, event := range []string{"times out", "becomes due"} {
		t.Run(event, func(t *testing.T) {
			onSmallNode(t, func(t *testing.T, n smallNode) {
				const giveBackAt, shortly = time.Duration(stuckAfter), 100 * time.Millisecond
				c := n.channel("t", "c")
				s, _ := subscribe(t, c, 20, Terms{MsgTimeout: giveBackAt - shortly})
				n.publish("t", 1, 0)
				taken := s.Take(make([]message.Message, 0, 1))
				if event == "becomes due" {
					requeueAfter(t, s, giveBackAt-shortly)(message.IDs(taken))
				}
				n.fill()
				n.publish("t", 5, 0)
				c.Pause(true)

				c.mu.Lock() // the timer is late, and finds both things to do
				c.contents.timer.stop()
				borrowed := c.contents.memory.Len()
				c.mu.Unlock()
				time.Sleep(giveBackAt + shortly)
				c.onTimer()
				if onDisk := c.contents.disk.Available(); borrowed == 0 || onDisk != 6 {
					t.Errorf("%d messages were borrowed, and %d of 6 are on disk now", borrowed, onDisk)
				}
			})
		})
	}
}

func TestEphemeralBacklogReachesItsChannel(t *testing.T) {
	onSmallNode(t, func(t *testing.T, n smallNode) {
		n.publish("t#ephemeral", 90, 0)
		n.fill()
		if got := len(drain(t, n.channel("t#ephemeral", "c#ephemeral"))); got != 90 {
			t.Errorf("got %d messages, want 90", got)
		}
	})
}

// addNeighbour adds a topic of a random kind that takes as much memory as it can. It returns what its consumer does.
func (n smallNode) addNeighbour(r *rand.Rand, topic string) (act func()) {
	count, delay, channel := 1+r.IntN(60), time.Duration(0), "c"
	kind := []string{"hangs", "hangs", "hangs", "retries", "ephemeral", "paused", "scheduled"}[r.IntN(7)]
	switch kind {
	case "ephemeral":
		channel = "c#ephemeral"
	case "scheduled":
		delay = time.Hour
	}
	c := n.channel(topic, channel)
	c.Pause(kind == "paused")
	s, _ := subscribe(n.t, c, 2500, Terms{MsgTimeout: neighbourTimeout})
	n.publish(topic, count, delay)
	retry := requeueAfter(n.t, s, time.Duration(r.IntN(4))*time.Second)
	return func() {
		if got := take(s); kind == "retries" {
			retry(message.IDs(got))
		}
	}
}

const neighbourTimeout = 5 * time.Second

func TestGuaranteeHoldsBesideAnyNeighbours(t *testing.T) {
	for seed := range uint64(4) {
		onSmallNode(t, func(t *testing.T, n smallNode) {
			r := rand.New(rand.NewPCG(seed, 1))
			neighbours := make([]func(), 10+r.IntN(15))
			for i := range neighbours {
				neighbours[i] = n.addNeighbour(r, fmt.Sprint("t", i))
			}
			if seed%2 == 0 {
				n.ObserveHeap(smallLimit) // no share is left for anybody
			}
			defer n.ObserveHeap(0)
			small, _ := subscribe(t, n.channel("small", "c"), 100, Terms{})
			listener, _ := subscribe(t, n.channel("news", "c#ephemeral"), 100, Terms{})
			large, _ := subscribe(t, n.channel("large", "c"), 100, Terms{})
			n.publish("large", 3, 0)
			const turns = 3 * 3 // each message waits for at most 24 neighbours, of which 12 have their turn at once
			began := time.Now()
			for got := 0; got < 3 || time.Since(began) <= neighbourTimeout; got += n.finish(large, time.Second) {
				if time.Since(began) > turns*neighbourTimeout {
					t.Fatalf("seed %d: %d of 3 large messages have had their turn", seed, got)
				}
				for _, act := range neighbours {
					act()
				}
				for _, s := range []*Subscription{small, listener} {
					n.burst(s, 50, func(ids []message.ID) {
						if s.Finish(ids, noFailure(t)); len(ids) != 50 {
							t.Fatalf("seed %d: %s got %d of 50 messages at once", seed, s.channel.topic, len(ids))
						}
					})
				}
			}
		})
	}
}
