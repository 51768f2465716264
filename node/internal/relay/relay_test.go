package relay

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestReadyConsumerGetsMessagesOfAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b", "c")
		defer m.end()
		m.topic("b", "t")
		m.publish("c", "from c, before there is a consumer")
		c := m.consume("a", 10)
		got := c.take()
		m.publish("b", "one", "two")
		got = append(got, c.take()...)
		if want := []string{"from c, before there is a consumer", "one", "two"}; !slices.Equal(bodies(got), want) {
			t.Fatalf("got %q, want %q", bodies(got), want)
		}
		owner := m.channel("b", "t", "c")
		if st := m.nodes["b"].broker.Load().Stats("t", "c")[0].Channels[0]; st.InFlight != 2 || st.Depth != 0 || st.ClientCount != 0 {
			t.Errorf("at the owner: %+v, want InFlight 2, Depth 0, ClientCount 0", st)
		}
		if st := m.nodes["a"].broker.Load().Stats("t", "c")[0].Channels[0]; st.InFlight != 0 || st.Depth != 0 {
			t.Errorf("the messages are counted once more at the consumer's node: %+v, want InFlight 0, Depth 0", st)
		}
		c.subscription.Finish(message.IDs(got[:2]), noFailure(t))
		c.subscription.Requeue(message.IDs(got[2:]), []time.Duration{time.Minute}, noFailure(t))
		synctest.Wait()
		if st := m.nodes["b"].broker.Load().Stats("t", "c")[0].Channels[0]; st.InFlight != 0 || st.Deferred != 1 {
			t.Errorf("at the owner after FIN and REQ: %+v, want InFlight 0, Deferred 1", st)
		}
		time.Sleep(time.Minute)
		again := c.take()
		if len(again) != 1 || again[0].ID != got[2].ID || again[0].Attempts != 2 || again[0].Timestamp != got[2].Timestamp {
			t.Errorf("requeued message came as %+v", again)
		}
		c.subscription.Finish(message.IDs(again), noFailure(t))
		synctest.Wait()
		if d := owner.Depth(); d != 0 {
			t.Errorf("depth %d, want 0", d)
		}
	})
}

func TestRequeueAndTimeoutOfARelayedMessageCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.publish("b", "x")
		c := m.consume("a", 1)
		c.subscription.Requeue(message.IDs(c.take()), []time.Duration{0}, noFailure(t))
		c.take()
		c.subscription.SetReady(0)
		time.Sleep(time.Hour)
		for node, want := range map[string]int64{"a": 0, "b": 1} {
			if st := m.nodes[node].broker.Load().Stats("t", "c")[0].Channels[0]; st.RequeueCount != want || st.TimeoutCount != want {
				t.Errorf("node %s counts %d requeues and %d timeouts, want %d of each", node, st.RequeueCount, st.TimeoutCount, want)
			}
		}
	})
}

func TestOnlyTopicsWithConsumersAreLookedAt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		watched := func() []string { synctest.Wait(); return slices.Sorted(maps.Keys(m.nodes["a"].relay.planner.topics)) }
		for i := range 20 {
			m.channel("a", fmt.Sprint("idle", i), "c")
		}
		for _, body := range []string{"for the first consumer", "for one that comes after it has left"} {
			m.publish("b", body)
			c := m.consume("a", 1)
			got := c.take()
			if !slices.Equal(bodies(got), []string{body}) || !slices.Equal(watched(), []string{"t"}) {
				t.Fatalf("got %q and the topics %q, want %q and t alone", bodies(got), watched(), body)
			}
			c.subscription.Finish(message.IDs(got), noFailure(t))
			c.subscription.Close()
			if left := watched(); len(left) > 0 {
				t.Fatalf("got the topics %q without a consumer, want none", left)
			}
		}
	})
}

func TestNothingIsSentWhileConsumersAreReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		a, b := m.consume("a", 10), m.consume("b", 10)
		a.take()
		b.take()
		m.mu.Lock()
		before := m.sent
		m.mu.Unlock()
		for i := range 50 {
			for node, c := range map[string]*consumer{"a": a, "b": b} {
				m.publish(node, fmt.Sprint(i))
				got := c.take()
				if len(got) != 1 {
					t.Fatalf("%s got %d messages", node, len(got))
				}
				c.subscription.Finish(message.IDs(got), noFailure(t))
			}
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.sent != before {
			t.Errorf("%d bytes were sent", m.sent-before)
		}
	})
}

func TestConsumerGetsNoMoreThanItsReadyCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b", "c")
		defer m.end()
		c := m.consume("a", 1)
		for i := range 10 {
			m.publish([]string{"a", "b", "c"}[i%3], fmt.Sprint(i))
		}
		seen := map[string]bool{}
		for range 10 {
			got := c.take()
			if len(got) != 1 || seen[got[0].Body] || got[0].Attempts != 1 {
				t.Fatalf("got %+v after %d", got, len(seen))
			}
			seen[got[0].Body] = true
			c.subscription.Finish(message.IDs(got), noFailure(t))
		}
	})
}

func TestNearestReadyConsumerIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &mesh{t: t, memory: 100, nodes: map[string]*node{}, closer: map[string]int{"zone": 2, "region": 1}}
		nearestFirst := []string{"owner", "zone", "region", "far"}
		m.start(nearestFirst...)
		defer m.end()
		got := make(chan string, 100)
		for _, node := range slices.Backward(nearestFirst) {
			c := m.consume(node, 1)
			c.take()
			go func() { // it keeps its message, so the next one must go further
				for <-c.wake; len(c.subscription.Take(make([]message.Message, 0, 1))) == 0; {
					<-c.wake
				}
				got <- node
			}()
		}
		for _, want := range nearestFirst {
			m.publish("owner", "x")
			if node := <-got; node != want {
				t.Errorf("the consumer on %q got the message, want that on %q", node, want)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestAnswersSurviveABrokenStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		c := m.consume("a", 10)
		m.publish("b", "finished", "lost")
		got := c.take()
		m.breakStreams(true)
		c.subscription.Finish(message.IDs(got[:1]), noFailure(t))
		time.Sleep(10 * time.Second)
		m.breakStreams(false)
		time.Sleep(20 * time.Second)
		if st := m.nodes["b"].broker.Load().Stats("t", "c")[0].Channels[0]; st.InFlight != 1 {
			t.Errorf("after the stream was back: %+v, want InFlight 1", st)
		}
		time.Sleep(time.Minute)
		again := c.take()
		if len(again) != 1 || again[0].Body != "lost" || again[0].Attempts != 2 {
			t.Errorf("after the timeout came %+v", again)
		}
	})
}

// TestNoWakeUpIsLost finds wake-ups that get lost until some timer repairs them: time stands still here while anybody works.
func TestNoWakeUpIsLost(t *testing.T) {
	const count, longest = 10_000, 10 * time.Millisecond
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(t, "a", "b")
			defer m.end()
			m.channel("b", "t", "c")
			m.publish("b", slices.Repeat([]string{"body"}, count)...)
			rnd := rand.New(rand.NewPCG(seed, 7))
			ready := 1 + rnd.IntN(2500)
			arrived := make(chan int)
			for range 2 {
				c, rnd := m.consume("a", ready), rand.New(rand.NewPCG(seed, rnd.Uint64()))
				quit := make(chan struct{})
				defer close(quit)
				go func() {
					for {
						batch := c.subscription.Take(make([]message.Message, 0, 1000))
						if len(batch) == 0 {
							select {
							case <-c.wake:
								continue
							case <-quit:
								return
							}
						}
						arrived <- len(batch)
						for all := message.IDs(batch); len(all) > 0; {
							n := 1 + rnd.IntN(len(all))
							c.subscription.Finish(all[:n], noFailure(t))
							all = all[n:]
						}
					}
				}()
			}
			sum := <-arrived
			for last := time.Now(); sum < count; last = time.Now() {
				if sum += <-arrived; time.Since(last) > longest {
					t.Fatalf("seed %d, ready for %d: nothing came for %v after %d messages", seed, ready, time.Since(last), sum)
				}
			}
			synctest.Wait() // the consumers must finish their last batches before the nodes stop
		})
	}
}

func TestNextConsumerGetsWaitingMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		other, err := m.channel("a", "u", "c").Subscribe(&consumer{wake: make(chan struct{}, 1)}, queue.Terms{}) // keeps the stream
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		m.topic("b", "u")
		m.publish("b", "1", "2", "3")
		for i := range 3 {
			c := m.consume("a", 1)
			got := c.take()
			if len(got) != 1 || got[0].Attempts != 1 {
				t.Fatalf("consumer %d got %+v", i+1, got)
			}
			c.subscription.Finish(message.IDs(got), noFailure(t))
			c.subscription.Close()
			time.Sleep(3 * time.Second)
		}
	})
}

func TestOfferThatCrossesAnUnsubscribeBlocksNoLaterConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.channel("b", "t", "c")
		c := m.consume("a", 1)
		c.take()
		r := m.nodes["a"].relay
		r.mu.Lock()
		s, u := r.sources[channelName{"t", "c"}], r.upstreams["b"]
		r.mu.Unlock()
		const endedSubscription = 1000
		s.offer(offer{u, endedSubscription}, 0)
		m.publish("b", "job")
		if got := bodies(c.take()); !slices.Equal(got, []string{"job"}) {
			t.Errorf("got %q, want the job", got)
		}
	})
}

func TestConsumersComeAndGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b", "c")
		defer m.end()
		for i := range 20 {
			m.publish("b", fmt.Sprint("b", i))
			m.publish("c", fmt.Sprint("c", i))
			c := m.consume("a", 1)
			for range 2 {
				got := c.take()
				if len(got) != 1 || got[0].Attempts != 1 {
					t.Fatalf("consumer %d got %+v", i, got)
				}
				c.subscription.Finish(message.IDs(got), noFailure(t))
			}
			c.subscription.Close()
			time.Sleep(time.Duration(i) * 100 * time.Millisecond)
		}
	})
}

func TestMovingMessagesInFlightMovesRelayedOnesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		c := m.consume("a", 10)
		m.publish("b", "one", "two")
		c.take()
		var listed, moved int
		for _, node := range []string{"a", "b"} { // the source node does not know about the other node's move yet
			some, _, _ := m.channel(node, "t", "c").Peek(queue.InFlight, 10)
			m.breakStreams(true)
			n, err := m.channel(node, "t", "c").Move(queue.Reclaim{}, "elsewhere")
			if err != nil {
				t.Fatal(err)
			}
			listed, moved = listed+len(some), moved+n
		}
		if listed != 2 || moved != 2 {
			t.Errorf("of 2 messages %d were listed and %d moved", listed, moved)
		}
	})
}

// TestBodiesAreNotReusedBeforeRelease has a consumer that is stuck in its write while its messages time out, and many more
// frames come for another consumer.
func TestBodiesAreNotReusedBeforeRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		large := func(i int) string { return strings.Repeat(fmt.Sprint(i%10), 2*smallFrame) }
		stuck := m.consume("a", 1)
		m.publish("b", large(0))
		held := stuck.take()
		stuck.subscription.SetReady(0)
		time.Sleep(2 * time.Minute)
		other := m.consume("a", 1)
		consume := func(want string) *byte {
			got := other.take()
			if len(got) != 1 || got[0].Body != want {
				t.Fatalf("got %d messages, or another body", len(got))
			}
			other.subscription.Release()
			other.subscription.Finish(message.IDs(got), noFailure(t))
			return unsafe.StringData(got[0].Body)
		}
		consume(large(0))
		for i := 1; i < 10; i++ {
			m.publish("b", large(i))
			consume(large(i))
			if held[0].Body != large(0) {
				t.Fatalf("message %d has overwritten a body that a consumer is writing", i)
			}
		}
		stuck.subscription.Release()
		const rounds = 100 // a pool may drop what it holds
		places := map[*byte]bool{}
		for i := range rounds {
			m.publish("b", large(i))
			places[consume(large(i))] = true
		}
		if len(places) == rounds {
			t.Error("no frame has used the memory of an earlier one")
		}
	})
}

// BenchmarkRelay measures the work of both nodes for a message that waits on one of them and goes to a consumer of the other one.
func BenchmarkRelay(b *testing.B) {
	m := &mesh{t: b, tcp: true, memory: b.N + 1, nodes: map[string]*node{}}
	m.start("a", "b")
	defer func() {
		for _, n := range m.nodes {
			n.end()
		}
	}()
	m.channel("b", "t", "c")
	body := strings.Repeat("x", 200)
	for left := b.N; left > 0; left -= 200 {
		batch := make([]message.Message, min(left, 200))
		for i := range batch {
			batch[i].Body = body
		}
		if err := m.topic("b", "t").Put(batch); err != nil {
			b.Fatal(err)
		}
	}
	into := make([]message.Message, 0, 1000)
	b.ResetTimer()
	c := m.consume("a", 2500)
	for taken := 0; taken < b.N; {
		some := c.subscription.Take(into)
		if len(some) == 0 {
			<-c.wake
			continue
		}
		taken += len(some)
		c.subscription.Release()
		c.subscription.Finish(message.IDs(some), func(int, error) {})
	}
	b.StopTimer()
}

func TestSilentNodeHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b", "c")
		defer m.end()
		m.publish("b", "b1", "b2")
		m.topic("c", "t")
		c := m.consume("a", 1)
		first := c.take()
		m.mu.Lock()
		for _, p := range m.conns {
			p.mute.Store(p.peer == "b")
		}
		m.mu.Unlock()
		c.subscription.Finish(message.IDs(first), noFailure(t)) // which makes a pull from b that gets lost
		synctest.Wait()
		m.publish("c", "c1")
		got := c.take()
		if !slices.Equal(bodies(got), []string{"c1"}) {
			t.Fatalf("got %q while b is silent, want the message of c", bodies(got))
		}
		c.subscription.Finish(message.IDs(got), noFailure(t))
		time.Sleep(replyTimeout + 2*checkPeriod)
		if got := bodies(c.take()); !slices.Equal(got, []string{"b2"}) {
			t.Errorf("got %q after a new stream to b, want its other message", got)
		}
	})
}

func TestEphemeralChannelEndsWithTheStreamOfItsLastConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "c#ephemeral"
		m := newMesh(t, "a", "b")
		defer m.end()
		there := m.topic("b", "t")
		c := &consumer{wake: make(chan struct{}, 1)}
		c.subscription, _ = m.channel("a", "t", name).Subscribe(c, queue.Terms{})
		for _, step := range []struct {
			what   string
			do     func()
			exists bool
		}{
			{"with a consumer on another node", func() { m.signal() }, true},
			{"when that node is gone", func() { m.breakStreams(true) }, false},
			{"when it is back", func() { m.breakStreams(false) }, true},
			{"when its consumer has left", c.subscription.Close, false},
		} {
			step.do()
			time.Sleep(maxRetry + time.Second)
			if exists := there.FindChannel(name) != nil; exists != step.exists {
				t.Errorf("%s: the channel exists: %v, want %v", step.what, exists, step.exists)
			}
		}
	})
}

func TestEphemeralChannelEndsWhenTheMachineOfItsLastConsumerVanishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "c#ephemeral"
		m := newMesh(t, "a", "b")
		defer m.end()
		there := m.topic("b", "t")
		c := &consumer{wake: make(chan struct{}, 1)}
		c.subscription, _ = m.channel("a", "t", name).Subscribe(c, queue.Terms{})
		m.signal()
		time.Sleep(3*checkPeriod + time.Second)
		first := there.FindChannel(name)
		m.muteStreams()
		m.mu.Lock()
		m.cut = true
		m.mu.Unlock()
		m.dead.Store("a", true)
		m.signal()
		time.Sleep(checkPeriod)
		if first == nil || there.FindChannel(name) != first {
			t.Fatal("the channel is gone after one check, which would hit a node that is not known yet")
		}
		time.Sleep(checkPeriod)
		if there.FindChannel(name) != nil {
			t.Error("the channel still exists")
		}
	})
}
