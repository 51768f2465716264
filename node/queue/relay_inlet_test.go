package queue

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

// fakeSource has messages, which it delivers when the test says so.
type fakeSource struct {
	t       *testing.T
	c       *Channel
	inlet   *Inlet
	mu      sync.Mutex
	wanted  int
	answers []Answer
}

func (f *fakeSource) Want(n int) {
	if f.c.mu.TryLock() {
		f.t.Error("Want was called without the channel's lock")
	}
	f.wanted = n
}

func (f *fakeSource) Answer(batch []Answer) {
	f.c.Depth() // would not return if the channel was locked
	f.mu.Lock()
	defer f.mu.Unlock()
	f.answers = append(f.answers, batch...)
}

func (*fakeSource) SetLoad(Load)                       {}
func (*fakeSource) Progressed(uint32, Progress)        {}
func (*fakeSource) Failed(uint32, message.ID, Failure) {}

func withSource(t *testing.T, o *Options) (*Channel, *fakeSource) {
	t.Helper()
	f := &fakeSource{t: t, c: testChannel(t, o)}
	inlet, err := f.c.Attach(f)
	if err != nil {
		t.Fatal(err)
	}
	f.inlet = inlet
	return f.c, f
}

func (f *fakeSource) wantAnswers(want ...Answer) {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.answers, want) {
		f.t.Fatalf("answers are %v, want %v", f.answers, want)
	}
	f.answers = nil
}

func (f *fakeSource) wantWanted(want int) {
	f.t.Helper()
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	if f.wanted != want {
		f.t.Fatalf("%d messages are wanted, want %d", f.wanted, want)
	}
}

func TestSourceDemandFollowsConsumerRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := withSource(t, testOptions(t))
		f.wantWanted(0)
		a, wa := subscribe(t, c, 3, Terms{})
		b, _ := subscribe(t, c, 2, Terms{})
		f.wantWanted(5)

		put(t, c, numbered(1, 1))
		f.wantWanted(4) // the room that the channel's own message does not need
		wantIDs(t, take(a), 1)
		f.wantWanted(4)

		wa.wasWoken()
		if n := f.inlet.Deliver(numbered(100, 9)); n != 4 {
			t.Errorf("%d messages taken, want 4", n)
		}
		f.wantWanted(0)
		if st := c.stats(); st.Depth != 0 || st.MessageCount != 1 {
			t.Errorf("messages of the source are counted: %+v, want Depth 0, MessageCount 1", st)
		}
		wantIDs(t, take(a), 100, 101)
		a.Finish([]message.ID{1, 100}, noFailure(t))
		f.wantAnswers(Answer{ID: 100, Outcome: Finished})
		f.wantWanted(2) // besides the two that are here
		got := append(take(a), take(b)...)
		wantIDs(t, got, 102, 103)
		f.wantWanted(2)
	})
}

func TestSourceGetsTheAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := withSource(t, testOptions(t))
		s, _ := subscribe(t, c, 10, Terms{MsgTimeout: time.Minute})
		sent := numbered(1, 6)
		sent[0].Timestamp, sent[0].Attempts = 77, 5
		f.inlet.Deliver(sent)
		got := take(s)
		wantIDs(t, got, 1, 2, 3, 4, 5, 6)
		if got[0].Timestamp != 77 || got[0].Attempts != 5 {
			t.Errorf("delivered as %+v", got[0])
		}
		f.wantAnswers()

		s.Finish([]message.ID{1, 2}, noFailure(t))
		f.wantAnswers(Answer{ID: 1}, Answer{ID: 2})
		s.Requeue([]message.ID{3, 4}, []time.Duration{0, time.Second}, noFailure(t))
		f.wantAnswers(Answer{ID: 3, Outcome: Requeued}, Answer{ID: 4, Outcome: Requeued, Delay: time.Second})
		time.Sleep(50 * time.Second)
		s.Touch([]message.ID{6}, noFailure(t))
		f.wantAnswers(Answer{ID: 6, Outcome: Touched})
		time.Sleep(11 * time.Second)
		synctest.Wait()
		f.wantAnswers(Answer{ID: 5, Outcome: TimedOut})
		if st := c.stats(); c.contents.inFlight.count != 1 || st.InFlight != 0 || st.Depth != 0 || st.Deferred != 0 {
			t.Errorf("the channel keeps messages of the source: %+v", st)
		}
		if n := c.Reclaim(Reclaim{}); n != 1 {
			t.Errorf("%d reclaimed, want 1", n)
		}
		f.wantAnswers(Answer{ID: 6, Outcome: Requeued})
	})
}

func TestSourceLearnsThatItsConsumerHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := withSource(t, testOptions(t))
		s, _ := subscribe(t, c, 2, Terms{MsgTimeout: 3 * time.Second})
		f.inlet.Deliver(numbered(1, 2))
		s.Take(make([]message.Message, 0, 1))
		time.Sleep(time.Second)
		s.Close()
		f.wantAnswers(Answer{ID: 1, Outcome: Abandoned, Delay: 2 * time.Second}, Answer{ID: 2, Outcome: Returned})
	})
}

// TestSourceGetsMessagesBack: nobody can take them any more, or the channel ends with them.
func TestSourceGetsMessagesBack(t *testing.T) {
	for name, c := range map[string]struct {
		end               func(*Channel, *Subscription)
		waiting, inFlight Answer
	}{
		"when the consumer wants none":   {func(_ *Channel, s *Subscription) { s.SetReady(0) }, Answer{ID: 2, Outcome: Returned}, Answer{}},
		"when the channel is paused":     {func(c *Channel, _ *Subscription) { c.Pause(true) }, Answer{ID: 2, Outcome: Returned}, Answer{}},
		"when the channel is suspended":  {func(c *Channel, _ *Subscription) { c.setPauseReason(suspended, true) }, Answer{ID: 2, Outcome: Returned}, Answer{}},
		"when the source is closed":      {func(c *Channel, _ *Subscription) { c.inlet.Close() }, Answer{ID: 2, Outcome: Returned}, Answer{}},
		"finished when it is emptied":    {func(c *Channel, _ *Subscription) { _ = c.Empty() }, Answer{ID: 2, Outcome: Finished}, Answer{ID: 1, Outcome: Finished}},
		"when the channel is deleted":    {func(c *Channel, _ *Subscription) { _ = c.remove() }, Answer{ID: 2, Outcome: Returned}, Answer{ID: 1, Outcome: Requeued}},
		"when the node closes its files": {func(c *Channel, _ *Subscription) { _ = c.close() }, Answer{ID: 2, Outcome: Returned}, Answer{ID: 1, Outcome: Requeued}},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			channel, f := withSource(t, o)
			s, _ := subscribe(t, channel, 2, Terms{})
			f.inlet.Deliver(numbered(1, 2))
			if got := s.Take(make([]message.Message, 0, 1)); len(got) != 1 {
				t.Fatal("nothing was taken")
			}
			c.end(channel, s)
			want := []Answer{c.waiting}
			if c.inFlight.ID != 0 {
				want = append(want, c.inFlight)
			}
			f.wantAnswers(want...)
			if n := f.inlet.Deliver(numbered(3, 1)); n > 0 && c.inFlight == (Answer{}) {
				t.Error("took a message that nobody can have")
			}
			if err := channel.close(); err != nil {
				t.Fatal(err)
			}
			if st := testChannel(t, o).stats(); st.Depth != 0 {
				t.Errorf("%d messages of the source are on disk here, want 0", st.Depth)
			}
		})
	}
}

func TestDuplicateFromSourceIsRequeuedThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := withSource(t, testOptions(t))
		s, _ := subscribe(t, c, 5, Terms{MsgTimeout: time.Minute})
		put(t, c, numbered(1, 1))
		wantIDs(t, take(s), 1)
		time.Sleep(20 * time.Second)
		f.inlet.Deliver(numbered(1, 1))
		wantIDs(t, take(s))
		f.wantAnswers(Answer{ID: 1, Outcome: Requeued, Delay: 20 * time.Second}) // as long as the first has been in flight
		time.Sleep(25 * time.Second)
		f.inlet.Deliver(numbered(1, 1))
		wantIDs(t, take(s))
		f.wantAnswers(Answer{ID: 1, Outcome: Requeued, Delay: 15 * time.Second}) // until the first times out
	})
}

func TestMessageThatIsLentAgainIsDeliveredAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := withSource(t, testOptions(t))
		first, _ := subscribe(t, c, 1, Terms{})
		f.inlet.Deliver(numbered(1, 1))
		wantIDs(t, take(first), 1)
		second, _ := subscribe(t, c, 1, Terms{})
		f.inlet.Deliver(numbered(1, 1))
		wantIDs(t, take(second), 1)
		f.wantAnswers(Answer{ID: 1, Outcome: Superseded})
		f.wantWanted(1) // the first consumer has room again

		second.Close()
		put(t, c, numbered(1, 1)) // as after a failover by this node
		wantIDs(t, take(first), 1)
		f.wantAnswers(Answer{ID: 1, Outcome: Abandoned, Delay: time.Minute})
	})
}

func TestAReturnedAttemptIsNotClaimedOnceItIsMadeAgain(t *testing.T) {
	c, f := withSource(t, testOptions(t))
	c.policy = &policy.Limits{Replicas: 3}
	s, _ := subscribe(t, c, 1, Terms{MsgTimeout: time.Hour})
	f.inlet.Deliver(numbered(1, 1))
	asked := []Delivery{delivery.Of(&take(s)[0])}
	s.Return([]message.ID{1})
	if got := c.Claims(asked); len(got) != 1 || got[0].Outcome != Returned {
		t.Fatalf("got %+v, want a claim that it was returned", got)
	}
	f.inlet.Deliver(numbered(1, 1))
	wantIDs(t, take(s), 1)
	s.Close()
	if got := c.Claims(asked); len(got) != 0 {
		t.Errorf("got %+v, want none, so that it waits for its timeout", got)
	}
}

func TestRelayedMessagesArePublishedAgainWithTheirOwnBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := withSource(t, testOptions(t))
		s, _ := subscribe(t, c, 1, Terms{})
		buffer := []byte("first")
		f.inlet.Deliver([]message.Message{{ID: 1, Body: unsafe.String(&buffer[0], len(buffer))}})
		wantIDs(t, take(s), 1)
		var moved []message.Message
		c.options.Republish = func(a Again) error { moved = a.Messages; return nil }
		s.consumer = namedConsumer("worker")
		if n, err := c.Move(Reclaim{Consumer: "worker"}, "other"); n != 1 || err != nil {
			t.Fatalf("moved %d messages: %v", n, err)
		}
		copy(buffer, "later")
		if moved[0].Body != "first" {
			t.Errorf("got %q after the relay has used its memory again", moved[0].Body)
		}
	})
}

func TestNewLeaderReclaimsWhatItsOwnConsumerGotFromTheLast(t *testing.T) {
	for _, onlyOwn := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c, f := withSource(t, testOptions(t))
			s, _ := subscribe(t, c, 1, Terms{})
			stored := numbered(1, 1)[0]
			f.inlet.Deliver([]message.Message{stored})
			wantIDs(t, take(s), 1)
			claims := delivery.Resolve(c.Claims([]Delivery{delivery.Of(&stored)}))
			c.mu.Lock()
			c.contents.requeueAndUnlock(newProxy(c).adopt(stored, claims, nil))

			if n := c.Reclaim(Reclaim{IDs: []message.ID{1}, OnlyOwn: onlyOwn}); n != 1 {
				t.Errorf("took %d messages back, want 1", n)
			}
			wantIDs(t, take(s), 1)
		})
	}
}

func TestOnlyTheSourceMeasuresARelayedMessagesLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.LatencyPercentiles, o.LatencyWindow = []float64{1}, time.Minute
		c, f := withSource(t, o)
		s, _ := subscribe(t, c, 1, Terms{})
		f.inlet.Deliver(numbered(1, 1))
		s.Finish(message.IDs(take(s)), noFailure(t))
		f.wantAnswers(Answer{ID: 1, Outcome: Finished})
		if c.latency.HasSamples() {
			t.Error("the consumer's node has a sample too")
		}
	})
}

func TestConsumerThatRefusesTheRelayIsExpectedBack(t *testing.T) {
	for _, stops := range []bool{false, true} {
		inScene(t, "", func(t *testing.T, s *scene) {
			before := s.channel().RefusesRelay()
			sub := s.worker(Terms{NoRelay: true})
			during := s.channel().RefusesRelay()
			sub.Close()
			time.Sleep(noRelayReturnsWithin - time.Minute)
			soon := s.channel().RefusesRelay()
			if stops {
				succeed(t, s.Save())
			}
			time.Sleep(2 * time.Minute)
			if late := s.channel().RefusesRelay(); before || !during || !soon || late != stops {
				t.Errorf("RefusesRelay returns %v, %v, %v and %v", before, during, soon, late)
			}
		})
	}
}

// The relay passes on what an operator has taken back at the worker's node as one explained REQ.
func TestJobsTakenBackAtTheirWorkersNodeAllComeAgain(t *testing.T) {
	inEveryScene(t, "max-attempts=1", func(t *testing.T, s *scene) {
		relay, ids := s.run(Terms{}, "a", "b", "c")
		for _, id := range ids {
			relay.Explain(id, Failure{Outcome: Reclaimed})
		}
		requeueNow(t, relay, ids)
		s.wantLeft("a", "b", "c")
	})
}

// lend delivers a message of the source node with a number.
func (f *fakeSource) lend(id message.ID, node uint32) {
	batch := bodies(id, "relayed")
	batch[0].SetRelayTag(node << LenderShift)
	f.inlet.Deliver(batch)
}

// explainedSource is a fakeSource that notes the explanation of the last failure.
type explainedSource struct {
	fakeSource
	why Outcome
}

func (e *explainedSource) Failed(_ uint32, _ message.ID, why Failure) { e.why = why.Outcome }

// doubtedStore is a store of a journal that this node may no longer lead.
type doubtedStore struct{ Store }

func (doubtedStore) InDoubt() bool { return true }

func TestCopyOfAnotherSourceNodeWaitsWithoutCostingAnAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		source := &explainedSource{fakeSource: fakeSource{t: t, c: c}}
		source.inlet, _ = c.Attach(source)
		s, _ := subscribe(t, c, 5, Terms{})
		source.lend(1, 1)
		wantIDs(t, take(s), 1)
		source.lend(1, 2)
		wantIDs(t, take(s))
		s.Finish([]message.ID{1}, noFailure(t))
		source.wantAnswers(
			Answer{ID: 1, Outcome: Requeued, Source: 2 << LenderShift, Delay: time.Second},
			Answer{ID: 1, Outcome: Finished, Source: 1 << LenderShift})
		if source.why != Postponed {
			t.Errorf("its source node is told %v", source.why)
		}
	})
}

func TestWhichDeliveryASecondCopyEnds(t *testing.T) {
	disown := func(q *contents, first *flight) { q.inFlight.markRelayed(first, noSourceNode) }
	doubt := func(q *contents, first *flight) {
		q.stores = []store{{Store: doubtedStore{q.disk}, origin: first.message.Origin}}
	}
	for name, c := range map[string]struct {
		change             func(*contents, *flight)
		second             message.Origin
		isDeadLetter, ends bool
	}{
		"of a journal that has left": {change: disown, second: message.FromRelay, ends: true},
		"the same, by a local copy":  {change: disown, second: message.FromDisk},
		"of a journal in doubt":      {change: doubt, second: message.FromRelay, ends: true},
		"the same, as a dead letter": {change: doubt, second: message.FromRelay, isDeadLetter: true},
	} {
		inScene(t, "", func(t *testing.T, s *scene) {
			worker, ids := s.run(Terms{}, "a")
			channel := s.channel()
			channel.mu.Lock()
			defer channel.mu.Unlock()
			first, _ := channel.contents.inFlight.get(ids[0])
			c.change(&channel.contents, first)
			worker.forDeadLetters = c.isDeadLetter
			if got := channel.supersede(ids[0], &message.Message{ID: ids[0], Origin: c.second}); got != c.ends {
				t.Errorf("%s: it ends: %t", name, got)
			}
		})
	}
}

func TestOnlyTheJobsOfALostSourceNodeCountAgainstTheLimitHere(t *testing.T) {
	inScene(t, "max-in-flight=5", func(t *testing.T, s *scene) {
		c, worker := s.channel(), s.worker(Terms{})
		source := &fakeSource{t: t, c: c}
		source.inlet, _ = c.Attach(source)
		source.lend(1, 1)
		source.lend(2, 2)
		wantIDs(t, take(worker), 1, 2)
		c.LenderLost(1<<LenderShift + 7)
		c.mu.Lock()
		defer c.mu.Unlock()
		if strays := c.throttle.strays; len(strays) != 1 || !strays[1] {
			t.Errorf("got %v, want the first job", strays)
		}
	})
}
