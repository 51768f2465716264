package queue

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// brokerWithPolicies returns a broker whose topics follow the policies of a map.
func brokerWithPolicies(t testing.TB, o *Options, policies map[string]*policy.Limits) *Broker {
	t.Helper()
	o.Policy = func(topic string) *policy.Limits { return policies[topic] }
	return loadBroker(t, o)
}

func deliver(t testing.TB, s *Subscription, times int, answer func(ids []message.ID)) (delivered int) {
	t.Helper()
	for range times {
		got := take(s)
		delivered += len(got)
		answer(message.IDs(got))
	}
	return delivered
}

func TestTopicGetsAPolicyThatIsSetWhileItIsOpened(t *testing.T) {
	var b *Broker
	var current *policy.Limits
	o := testOptions(t)
	o.Policy = func(string) *policy.Limits {
		old := current
		if old == nil {
			current = &policy.Limits{MaxDepth: 1}
			b.Enforce()
		}
		return old
	}
	b = loadBroker(t, o)
	if err := topicOf(t, b, "t").Put(make([]message.Message, 2)); !errors.Is(err, ErrFull) {
		t.Errorf("got %v, want %v", err, ErrFull)
	}
}

func TestNoPublisherFindsANewTopicUnderAnOutdatedPolicy(t *testing.T) {
	var b *Broker
	var current *policy.Limits
	o := testOptions(t)
	o.Policy = func(string) *policy.Limits {
		if found := b.FindTopic("t"); found != nil && found.Policy() != current {
			t.Errorf("a publisher could use the topic under the policy %+v", found.Policy())
		}
		old := current
		if old == nil {
			current = &policy.Limits{MaxDepth: 1}
			b.PoliciesChanged()
		}
		return old
	}
	b = loadBroker(t, o)
	topicOf(t, b, "t")
}

func TestMaxDepthRefusesOrDropsMessages(t *testing.T) {
	small := func(o *Options) { o.MemQueueSize = 2 }
	for name, tc := range map[string]struct {
		policy   policy.Limits
		options  func(*Options)
		channels []string
		batches  [][]string
		refused  int
		left     []string
	}{
		"refuses what does not fit, whole, and takes what does": {
			policy.Limits{MaxDepth: 3}, nil, []string{"c"},
			[][]string{{"1", "2"}, {"3", "4"}, {"5"}}, 1, []string{"1", "2", "5"},
		},
		"is full when the deepest channel is, on disk or not": {
			policy.Limits{MaxDepth: 4}, small, []string{"c"},
			[][]string{{"1", "2", "3", "4"}, {"5"}}, 1, []string{"1", "2", "3", "4"},
		},
		"without channels is the topic itself": {
			policy.Limits{MaxDepth: 2}, nil, nil,
			[][]string{{"1"}, {"2"}, {"3"}}, 1, []string{"1", "2"},
		},
		"drops the oldest in memory": {
			policy.Limits{MaxDepth: 2, DropOldest: true}, nil, []string{"c"},
			[][]string{{"1", "2"}, {"3"}, {"4"}}, 0, []string{"3", "4"},
		},
		"drops the oldest on disk, too": {
			policy.Limits{MaxDepth: 3, DropOldest: true}, small, []string{"c"},
			[][]string{{"1", "2", "3"}, {"4", "5", "6", "7"}}, 0, []string{"5", "6", "7"},
		},
		"without channels drops the oldest of the topic": {
			policy.Limits{MaxDepth: 2, DropOldest: true}, small, nil,
			[][]string{{"1", "2", "3"}, {"4"}}, 0, []string{"3", "4"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				if tc.options != nil {
					tc.options(o)
				}
				b := brokerWithPolicies(t, o, map[string]*policy.Limits{"t": &tc.policy})
				topic := topicOf(t, b, "t")
				for _, c := range tc.channels {
					channelOf(t, topic, c)
				}
				refused := 0
				for _, texts := range tc.batches {
					var batch []message.Message
					for _, text := range texts {
						batch = append(batch, message.Message{Body: text})
					}
					if err := topic.Put(batch); errors.Is(err, ErrFull) {
						refused++
					} else if err != nil {
						t.Fatal(err)
					}
				}
				if refused != tc.refused || topic.stats("").Refused != int64(tc.refused) {
					t.Errorf("%d refused, counted %d, want %d", refused, topic.stats("").Refused, tc.refused)
				}
				wantBodies(t, drain(t, channelOf(t, topic, "c")), tc.left...)
			})
		})
	}
}

func TestMaxAttempts(t *testing.T) {
	requeue := func(s *Subscription) func([]message.ID) {
		return func(ids []message.ID) { s.Requeue(ids, make([]time.Duration, len(ids)), func(int, error) {}) }
	}
	timeOut := func(*Subscription) func([]message.ID) { return func([]message.ID) { time.Sleep(time.Minute) } }
	for name, tc := range map[string]struct {
		to     string
		answer func(*Subscription) func([]message.ID)
	}{
		"goes to the dead-letter topic after so many requeues": {"dead", requeue},
		"goes to the dead-letter topic after so many timeouts": {"dead", timeOut},
		"is dropped where there is no dead-letter topic":       {"", requeue},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokerWithPolicies(t, testOptions(t), map[string]*policy.Limits{"t": {MaxAttempts: 3, DeadLetter: tc.to}})
				c := channelOf(t, topicOf(t, b, "t"), "c")
				publish(t, topicOf(t, b, "t"), "poison")
				s, _ := subscribe(t, c, 1, Terms{MsgTimeout: time.Minute})
				if n := deliver(t, s, 5, tc.answer(s)); n != 3 {
					t.Errorf("delivered %d times, want 3", n)
				}
				synctest.Wait()
				st := c.stats()
				if st.Depth+st.InFlight+st.Deferred != 0 {
					t.Errorf("still there: %+v", st)
				}
				if tc.to == "" {
					if st.Lost.Discarded != 1 || b.FindTopic("dead") != nil {
						t.Errorf("counters are %+v", st)
					}
					return
				}
				if st.Lost.DeadLettered != 1 {
					t.Errorf("counters are %+v, want Lost.DeadLettered 1", st)
				}
				wantBodies(t, drain(t, channelOf(t, b.FindTopic(tc.to), "c")), "poison")
			})
		})
	}
}

func TestDeadLetterWaitsWhileItsTopicIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ofDead atomic.Pointer[policy.Limits] // changes while a retry reads it
		ofDead.Store(&policy.Limits{MaxDepth: 1})
		o, ofSource := testOptions(t), &policy.Limits{MaxAttempts: 1, DeadLetter: "dead"}
		o.Policy = func(topic string) *policy.Limits {
			if topic == "dead" {
				return ofDead.Load()
			}
			return ofSource
		}
		b := loadBroker(t, o)
		c := channelOf(t, topicOf(t, b, "t"), "c")
		publish(t, topicOf(t, b, "dead"), "first")
		publish(t, topicOf(t, b, "t"), "second")
		s, _ := subscribe(t, c, 1, Terms{})
		deliver(t, s, 1, func(ids []message.ID) { s.Requeue(ids, []time.Duration{0}, noFailure(t)) })
		time.Sleep(5 * deadRetry)
		if st := c.stats(); st.InFlight != 1 || st.Lost.DeadLettered != 0 {
			t.Fatalf("while the dead-letter topic is full: %+v, want InFlight 1, Lost.DeadLettered 0", st)
		}
		b = reload(t, b)
		c = b.FindTopic("t").FindChannel("c")
		if st := c.stats(); st.Depth != 1 {
			t.Fatalf("after a restart: %+v, want Depth 1", st)
		}
		ofDead.Store(nil)
		b.Enforce()
		s, _ = subscribe(t, c, 1, Terms{})
		time.Sleep(2 * deadRetry)
		synctest.Wait()
		if got := take(s); len(got) > 0 {
			t.Errorf("delivered again: %v, %+v", got, c.stats())
		}
		time.Sleep(2 * deadRetry)
		synctest.Wait()
		if st, dead := c.stats(), b.FindTopic("dead").stats(""); st.Lost.DeadLettered != 1 || st.InFlight != 0 || dead.Depth != 2 {
			t.Errorf("with room for it: %+v, %+v", st, dead)
		}
	})
}

func TestDeadLetterReturnsWithoutThePolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		policies := map[string]*policy.Limits{"t": {MaxAttempts: 1, DeadLetter: "dead"}, "dead": {MaxDepth: 1}}
		b := brokerWithPolicies(t, testOptions(t), policies)
		c := channelOf(t, topicOf(t, b, "t"), "c")
		publish(t, topicOf(t, b, "dead"), "first")
		publish(t, topicOf(t, b, "t"), "second")
		s, _ := subscribe(t, c, 1, Terms{})
		deliver(t, s, 1, func(ids []message.ID) { s.Requeue(ids, []time.Duration{0}, noFailure(t)) })
		synctest.Wait()
		clear(policies)
		b.Enforce()
		time.Sleep(2 * deadRetry)
		synctest.Wait()
		if got := take(s); len(got) != 1 || got[0].Body != "second" {
			t.Errorf("took %v", got)
		}
	})
}

func TestMessageTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokerWithPolicies(t, testOptions(t), map[string]*policy.Limits{"t": {MessageTTL: time.Minute}})
		topic := topicOf(t, b, "t")
		c := channelOf(t, topic, "c")
		publish(t, topic, "old", "older")
		time.Sleep(30 * time.Second)
		publish(t, topic, "young")
		time.Sleep(31 * time.Second)
		s, _ := subscribe(t, c, 10, Terms{})
		if got := take(s); len(got) != 1 || got[0].Body != "young" || got[0].Attempts != 1 {
			t.Errorf("took %v", got)
		}
		if st := c.stats(); st.Lost.Expired != 2 || st.Depth != 0 {
			t.Errorf("counters are %+v, want Lost.Expired 2, Depth 0", st)
		}
	})
}

func TestMaxDefer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokerWithPolicies(t, testOptions(t), map[string]*policy.Limits{"t": {MaxDefer: time.Second}})
		topic := topicOf(t, b, "t")
		c := channelOf(t, topic, "c")
		if err := topic.Put([]message.Message{{Body: "x", Due: time.Now().Add(time.Minute).UnixNano()}}); !errors.Is(err, ErrTooLate) {
			t.Errorf("deferred too long: %v, want ErrTooLate", err)
		}
		if err := topic.Put([]message.Message{{Body: "x", Due: time.Now().Add(time.Second).UnixNano()}}); err != nil {
			t.Errorf("deferred as long as allowed: %v", err)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		s, _ := subscribe(t, c, 1, Terms{})
		deliver(t, s, 1, func(ids []message.ID) { s.Requeue(ids, []time.Duration{time.Minute}, noFailure(t)) })
		time.Sleep(time.Second)
		synctest.Wait()
		if got := take(s); len(got) != 1 {
			t.Errorf("a requeue was not cut to the longest delay: %+v", c.stats())
		}
	})
}

func TestPolicyCostsNoAllocation(t *testing.T) {
	for name, p := range map[string]*policy.Limits{
		"none": nil,
		"all":  {MaxAttempts: 5, DeadLetter: "dead", MessageTTL: time.Hour, MaxDepth: 1000, MaxDefer: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			b := brokerWithPolicies(t, testOptions(t), map[string]*policy.Limits{"t": p})
			topic := topicOf(t, b, "t")
			s, _ := subscribe(t, channelOf(t, topic, "c"), 100, Terms{})
			batch, into, ids := []message.Message{{Body: "x"}}, make([]message.Message, 0, 1), []message.ID{0}
			failed := unexpected(t)
			n := testing.AllocsPerRun(1000, func() {
				batch[0].Timestamp = 0
				if topic.Put(batch) != nil {
					t.Fatal("Put failed")
				}
				into = s.Take(into[:0])
				ids[0] = into[0].ID
				s.Finish(ids, failed)
			})
			if n != 0 {
				t.Errorf("%v allocations a message, want 0", n)
			}
		})
	}
}

func TestARefusedLetterIsRecordedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokerWithPolicies(t, testOptions(t), map[string]*policy.Limits{"t": {MaxAttempts: 1, DeadLetter: "dead"}, "dead": {MaxDepth: 1}})
		dead, c := topicOf(t, b, "dead"), channelOf(t, topicOf(t, b, "t"), "c")
		publish(t, dead, "in the way")
		publish(t, topicOf(t, b, "t"), "poison")
		s, _ := subscribe(t, c, 1, Terms{})
		deliver(t, s, 1, func(ids []message.ID) { s.Requeue(ids, make([]time.Duration, len(ids)), noFailure(t)) })
		time.Sleep(10 * deadRetry)
		if err := dead.Empty(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * deadRetry)
		some, _, _ := dead.Peek(10)
		text, _ := os.ReadFile(filepath.Join(b.options.DataPath, "nsqmesh.letters"))
		record := ParseLetters(text)
		if len(some) != 1 || len(record) != 1 || record[0].ID != some[0].ID || record[0].Channel != "c" {
			t.Errorf("the topic has %+v, and the record %+v", some, record)
		}
	})
}

func TestDeadLettersFitIntoASmallTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs, room = 21, 7
		b := brokerWithPolicies(t, testOptions(t), map[string]*policy.Limits{"t": {MaxAttempts: 1, DeadLetter: "dead"}, "dead": {MaxDepth: room}})
		dead, c := topicOf(t, b, "dead"), channelOf(t, topicOf(t, b, "t"), "c")
		var bodies []string
		for i := range jobs {
			bodies = append(bodies, fmt.Sprint("job ", i))
		}
		publish(t, topicOf(t, b, "t"), bodies...)
		s, _ := subscribe(t, c, jobs, Terms{})
		var ids []message.ID
		for len(ids) < jobs {
			ids = append(ids, message.IDs(take(s))...)
		}
		s.Requeue(ids, make([]time.Duration, jobs), noFailure(t))
		s.SetReady(0)
		for range jobs / room {
			synctest.Wait()
			if n, err := b.Withdraw(dead, nil, Withdrawal{Back: true}); n != room || err != nil {
				t.Fatalf("%d letters were sent back (%v), want %d", n, err, room)
			}
			time.Sleep(deadRetry)
		}
		wantBodies(t, drain(t, c), bodies...)
		text, _ := os.ReadFile(filepath.Join(b.options.DataPath, "nsqmesh.letters"))
		if n := len(ParseLetters(text)); n != jobs {
			t.Errorf("%d origins are recorded, want %d", n, jobs)
		}
	})
}

func TestReleaseRefundsOnlyAnAttemptThatWouldDropItsJob(t *testing.T) {
	for name, tc := range map[string]struct {
		limits      policy.Limits // from the second attempt on
		nextAttempt uint16        // 0 for a dead letter
	}{
		"an attempt is left":           {policy.Limits{MaxAttempts: 3}, 3},
		"it is the last attempt":       {policy.Limits{MaxAttempts: 2}, 2},
		"the limit was lowered":        {policy.Limits{MaxAttempts: 1}, 1},
		"there is a dead-letter topic": {policy.Limits{MaxAttempts: 2, DeadLetter: "dead"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				policies := map[string]*policy.Limits{}
				b := brokerWithPolicies(t, testOptions(t), policies)
				c := channelOf(t, topicOf(t, b, "t"), "c")
				publish(t, topicOf(t, b, "t"), "job")
				s, _ := subscribe(t, c, 1, Terms{})
				s.Requeue(message.IDs(take(s)), []time.Duration{0}, noFailure(t))
				held := message.IDs(take(s))
				policies["t"] = &tc.limits
				b.Enforce()
				if n, err := c.Release(held); n != 1 || err != nil {
					t.Fatalf("%d were released (%v), want 1", n, err)
				}
				var next uint16
				for _, m := range take(s) {
					next = m.Attempts
				}
				synctest.Wait()
				if lost := c.stats().Lost; next != tc.nextAttempt || lost.Discarded > 0 {
					t.Errorf("the next attempt is %d, want %d; the losses are %+v", next, tc.nextAttempt, lost)
				}
			})
		})
	}
}
