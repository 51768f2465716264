package queue

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestDeadLettersGoBackToTheirChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokerWithPolicies(t, testOptions(t), map[string]*policy.Limits{"t": {MaxAttempts: 2, DeadLetter: "dead"}})
		topic := topicOf(t, b, "t")
		c := channelOf(t, topic, "c")
		publish(t, topic, "poison")
		channelOf(t, topic, "other")
		s, _ := subscribe(t, c, 1, Terms{})
		deliver(t, s, 2, func(ids []message.ID) { s.Requeue(ids, make([]time.Duration, len(ids)), noFailure(t)) })
		synctest.Wait()
		s.Close()
		publish(t, b.FindTopic("dead"), "not a letter")

		b = reload(t, b) // the letter is on disk then, and its origin still known
		dead := b.FindTopic("dead")
		some, total, onDisk := dead.Peek(10)
		if len(some) != 2 || total != 2 || onDisk != 0 {
			t.Fatalf("%d of %d are shown, %d are on disk", len(some), total, onDisk)
		}
		l, known := b.Letter(some[0].ID)
		if !known || l.Topic != "t" || l.Channel != "c" || l.Attempts != 2 || l.After != Requeued || l.Published == 0 || l.Died < l.Published {
			t.Errorf("the letter says %+v", l)
		}
		n, err := b.Withdraw(dead, nil, Withdrawal{Back: true})
		if err != nil || n != 1 {
			t.Fatalf("sent back %d, %v", n, err)
		}
		c = b.FindTopic("t").FindChannel("c")
		other := b.FindTopic("t").FindChannel("other")
		if other.Depth() != 0 {
			t.Error("another channel got it again")
		}
		s, _ = subscribe(t, c, 5, Terms{})
		time.Sleep(time.Second)
		if got := take(s); len(got) != 1 || got[0].Body != "poison" || got[0].Attempts != 1 {
			t.Errorf("the channel delivers %+v", got)
		}
		wantBodies(t, drain(t, channelOf(t, dead, "x")), "not a letter")
	})
}

func TestWaitingMessagesAreMovedAndDropped(t *testing.T) {
	for name, memory := range map[string]int64{"in memory": 100, "on disk": 0, "in both": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				o.MemQueueSize = memory
				b := loadBroker(t, o)
				topic := topicOf(t, b, "t")
				c := channelOf(t, topic, "c")
				for i := range 9 {
					publish(t, topic, fmt.Sprint(i))
				}
				some, _, onDisk := c.Peek(Waiting, 9)
				if len(some) != 9 || onDisk != 0 {
					t.Fatalf("%d are shown, %d are on disk", len(some), onDisk)
				}
				pick := func(w Withdrawal, want int) {
					t.Helper()
					if n, err := b.Withdraw(topic, c, w); n != want || err != nil {
						t.Errorf("%d were withdrawn, %v; want %d", n, err, want)
					}
				}
				to := topicOf(t, b, "to")
				pick(Withdrawal{IDs: []message.ID{some[4].ID, some[1].ID, 12345}, To: "to"}, 2)
				pick(Withdrawal{IDs: []message.ID{some[0].ID}}, 1)
				if st := c.stats(); st.Lost.Emptied != 1 || st.MovedCount != 2 || st.Depth != 6 {
					t.Errorf("counters are %+v, want Lost.Emptied 1, MovedCount 2, Depth 6", st)
				}
				moved := drain(t, channelOf(t, to, "c"))
				slices.Sort(moved)
				if !slices.Equal(moved, []string{"1", "4"}) {
					t.Errorf("moved %q, want [1 4]", moved)
				}
				pick(Withdrawal{}, 6)
				if c.Depth() != 0 {
					t.Errorf("%d are left, want 0", c.Depth())
				}
				publish(t, topic, "later")
				wantBodies(t, drain(t, c), "later")
			})
		})
	}
}

func TestLettersOfUnknownOriginStayInADurableTopic(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	dead := topicOf(t, b, "dead")
	publish(t, dead, "unknown")
	if err := b.Republish(Again{Topic: "dead", Messages: []message.Message{{Body: "known"}}, Letters: []Letter{{Topic: "orders", Channel: "billing"}}}); err != nil {
		t.Fatal(err)
	}
	n, err := b.Withdraw(dead, nil, Withdrawal{Back: true})
	if left, total, _ := dead.Peek(10); err != nil || n != 1 || total != 1 || left[0].Body != "unknown" {
		t.Errorf("%d were sent back (%v) and %+v stay, want one of each", n, err, left)
	}
}

func TestLettersWithEqualIDsGoBackToTheirOwnChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := loadBroker(t, testOptions(t))
		dead := channelOf(t, topicOf(t, b, "dead"), "c")
		var ids []message.ID
		origins := []string{"billing", "mail", "audit"}
		for _, channel := range origins { // each on a node of its own, which is drained into b
			time.Sleep(time.Nanosecond)
			other := loadBroker(t, testOptions(t))
			a := Again{
				Topic: "dead", Messages: []message.Message{{Body: "for " + channel}},
				Letters: []Letter{{Topic: "t", Channel: channel}},
			}
			other.RecordLetters(a)
			a.Messages[0].ID, a.Letters[0].ID = 7, 7
			b.LearnLetters(a.Letters)
			if err := dead.Accept(a.Messages); err != nil {
				t.Fatal(err)
			}
			ids = append(ids, a.Messages[0].ID)
			if channel == "mail" { // so that two are on disk, and their origins come from the file
				b = reload(t, b)
				dead = b.FindTopic("dead").FindChannel("c")
			}
		}
		if n, err := b.Withdraw(b.FindTopic("dead"), dead, Withdrawal{IDs: ids, Back: true}); n != len(ids) || err != nil {
			t.Fatalf("sent back %d, %v", n, err)
		}
		for _, channel := range origins {
			wantBodies(t, drain(t, channelOf(t, b.FindTopic("t"), channel)), "for "+channel)
		}
	})
}

func TestTimestampsTellMessagesWithEqualIDsApart(t *testing.T) {
	for name, memory := range map[string]int64{"in memory": 100, "on disk": 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				o.MemQueueSize = memory
				b := loadBroker(t, o)
				topic := topicOf(t, b, "dead")
				c := channelOf(t, topic, "c")
				if err := c.Accept([]message.Message{
					{ID: 7, Timestamp: 2, Body: "stays"}, {ID: 7, Timestamp: 1, Body: "goes"}, {ID: 8, Timestamp: 2, Body: "goes too"},
				}); err != nil {
					t.Fatal(err)
				}
				if n, err := b.Withdraw(topic, c, Withdrawal{IDs: []message.ID{7, 8}, Timestamps: []int64{1, 2}}); n != 2 || err != nil {
					t.Fatalf("dropped %d, %v", n, err)
				}
				wantBodies(t, drain(t, c), "stays")
			})
		})
	}
}

func TestDropOldestSparesMessagesThatAreBeingMoved(t *testing.T) {
	for _, memory := range []int64{0, 100} {
		for _, channel := range []string{"", "c"} {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				o.MemQueueSize = memory
				topic := topicOf(t, brokerWithPolicies(t, o, map[string]*policy.Limits{"t": {MaxDepth: 2, DropOldest: true}}), "t")
				q := &topic.queue.contents
				if channel != "" {
					q = &channelOf(t, topic, channel).contents
				}
				publish(t, topic, "moved", "dropped")
				n, err := q.moveOut(selection{states: isWaiting, limit: 1}, func([]message.Message) error {
					publish(t, topic, "a", "b")
					return nil
				})
				if n != 1 || err != nil || q.trimmed.Load() != 1 {
					t.Errorf("memory %d, channel %q: moved %d (%v) and dropped %d, want one each", memory, channel, n, err, q.trimmed.Load())
				}
				wantBodies(t, drain(t, channelOf(t, topic, "c")), "a", "b")
			})
		}
	}
}

func TestRefusedMoveKeepsAllMessagesInOrder(t *testing.T) {
	inEveryScene(t, "", func(t *testing.T, s *scene) {
		ids := s.fill("a", "b", "c", "d", "e")
		s.options.Republish = func(Again) error { return ErrFull }
		for _, chosen := range [][]message.ID{nil, ids[:2], ids[2:4]} {
			_, err := s.Withdraw(s.topic(), s.channel(), Withdrawal{IDs: chosen, To: "full"})
			wantError(t, err, ErrFull)
		}
		wantBodies(t, drain(t, s.channel()), "a", "b", "c", "d", "e")
	})
}

func TestDropByIDKeepsOthersThatCannotBeWrittenAgain(t *testing.T) {
	for _, op := range []testdisk.Op{testdisk.Write, testdisk.Sync} {
		inScene(t, "", func(t *testing.T, s *scene) {
			all := numberedBodies(1, 40) // go-diskqueue would write a shorter queue, past the test's disk
			ids := s.fill(all...)
			s.disk.Fail(op, "*.000000.dat")
			_, err := s.Withdraw(s.topic(), s.channel(), Withdrawal{IDs: ids[2:4]})
			wantError(t, err, testdisk.Err)
			s.disk.Mend()
			wantBodies(t, drain(t, s.channel())[:len(all)], all...)
		}, withoutMemory)
	}
}

func TestNothingIsWithdrawnDuringADrain(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.fill("a", "b")
		s.Suspend(true)
		for _, c := range []*Channel{nil, s.channel()} {
			_, err := s.Withdraw(s.topic(), c, Withdrawal{})
			wantError(t, err, ErrBusy)
		}
		s.Suspend(false)
		wantError(t, s.topic().EmptyQueue("unknown"), ErrChannelNotFound)
		succeed(t, s.topic().EmptyQueue(""))
		s.wantLeft("a", "b")
	})
}

func TestDropSparesTheLettersOfOtherChannels(t *testing.T) {
	inScene(t, "max-attempts=1 dead-letter-topic=dead", func(t *testing.T, s *scene) {
		sub, ids := s.run(Terms{}, "a", "b")
		requeueNow(t, sub, ids)
		synctest.Wait()
		dead := topicOf(t, s.Broker, "dead")
		publish(t, dead, "no letter")
		_, err := s.Withdraw(dead, nil, Withdrawal{Spares: func(l Letter, _ bool) bool { return l.Topic == "t" && l.Channel == "c" }})
		succeed(t, err)
		wantDelivered(t, s.Broker, "dead", "a", "b")
	})
}

func TestSkipSparesDeferredMessagesAndItsPreviewAll(t *testing.T) {
	for _, memory := range []int64{0, 1, 9} {
		inScene(t, "", func(t *testing.T, s *scene) {
			s.fill("a", "b")
			succeed(t, s.topic().Put([]message.Message{{Body: "later", Due: time.Now().Add(time.Minute).UnixNano()}}))
			if memory == 0 {
				s.restart() // which puts the deferred one on disk
			}
			for _, preview := range []bool{true, false} {
				if n, err := s.channel().SkipVolatile(preview); n != 2 || err != nil {
					t.Errorf("got %d and %v, want 2", n, err)
				}
			}
			time.Sleep(time.Minute)
			s.wantLeft("later")
		}, func(o *Options) { o.MemQueueSize = memory })
	}
}

func TestNothingIsDeliveredWhileATopicIsStill(t *testing.T) {
	inScene(t, byLetter, func(t *testing.T, s *scene) {
		s.fill("a1", "a2", "b1")
		sub := s.worker(Terms{})
		wantError(t, s.topic().WhileStill(func() error {
			wantNow(t, sub)
			return errReceiverGone
		}), errReceiverGone)
		wantNow(t, sub, "a1", "b1")
	})
}

func TestDropByIDLeavesLaterMessagesAtTheFrontOfALongDiskQueue(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		ids := s.fill(slices.Repeat([]string{"m"}, maxRotated+100)...)
		n, err := s.Withdraw(s.topic(), s.channel(), Withdrawal{IDs: []message.ID{ids[3], ids[9]}})
		succeed(t, err)
		if front, _, _ := s.channel().Peek(Waiting, 1); n != 2 || front[0].ID != ids[10] {
			t.Errorf("dropped %d, and number %d is at the front; want 2 and 10", n, slices.Index(ids, front[0].ID))
		}
	}, withoutMemory)
}

func TestDropByIDTakesExactlyThoseInAnyOrder(t *testing.T) {
	inEveryScene(t, "", func(t *testing.T, s *scene) {
		var ids []message.ID
		for _, body := range []string{"a", "b", "c", "d"} {
			ids = append(ids, s.fill(body)...) // one by one, so that a journal stores them apart
		}
		n, err := s.Withdraw(s.topic(), s.channel(), Withdrawal{IDs: []message.ID{ids[3], ids[1]}})
		if n != 2 || err != nil {
			t.Errorf("dropped %d: %v", n, err)
		}
		wantBodies(t, drain(t, s.channel()), "a", "c")
	})
}

func TestUnreadableQueueDoesNotPassForOneWithoutTheWantedMessages(t *testing.T) {
	_, _, err := locateWanted(func() ([]message.Message, error) { return nil, testdisk.Err }, everyMessage, 1)
	wantError(t, err, testdisk.Err)
}

func TestRemovalThatIsNotStoredIsAnError(t *testing.T) {
	withdraw := func(w Withdrawal) func(*scene) (int, error) {
		return func(s *scene) (int, error) { return s.Withdraw(s.topic(), s.channel(), w) }
	}
	for name, remove := range map[string]func(*scene) (int, error){
		"drop": withdraw(Withdrawal{}), "move": withdraw(Withdrawal{To: "other"}),
		"move in flight": func(s *scene) (int, error) {
			consumer, _ := subscribe(s.t, s.channel(), 3, Terms{})
			synctest.Wait()
			take(consumer)
			return s.channel().Move(Reclaim{}, "other")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, "durability=disk", func(t *testing.T, s *scene) {
				s.fill("a", "b", "c")
				s.options.Republish = func(Again) error { return nil }
				s.disk.Fail(testdisk.Write, "*")
				for _, want := range []int{3, 0} { // the second try finds nothing, but a crash would still bring all back
					n, err := remove(s)
					if wantError(t, err, ErrRemovalNotStored); n != want {
						t.Errorf("%d messages have left, want %d", n, want)
					}
				}
				s.disk.Mend()
				time.Sleep(time.Minute)
				_, err := remove(s)
				succeed(t, err)
			})
		})
	}
}
