package queue

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// afterKill loads a broker from the files that b has at this moment.
func afterKill(t *testing.T, b *Broker) *Broker {
	t.Helper()
	o := testOptions(t)
	if err := os.CopyFS(o.DataPath, os.DirFS(b.options.DataPath)); err != nil {
		t.Fatal(err)
	}
	return loadBroker(t, o)
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantDelivered consumes channel c of a topic, and compares the bodies in alphabetical order.
func wantDelivered(t *testing.T, b *Broker, topic string, want ...string) {
	t.Helper()
	got := drain(t, channelOf(t, topicOf(t, b, topic), "c"))
	slices.Sort(got)
	wantBodies(t, got, want...)
}

func TestKillAfterSaveLosesNothing(t *testing.T) {
	for _, memory := range []int64{0, 3, 100} {
		synctest.Test(t, func(t *testing.T) {
			o := testOptions(t)
			o.MemQueueSize = memory
			b := loadBroker(t, o)
			topic := topicOf(t, b, "t")
			c := channelOf(t, topic, "c")
			publish(t, topic, "finished", "requeued", "unanswered", "lent", "waiting")
			succeed(t, topic.Put([]message.Message{{Body: "deferred", Due: time.Now().Add(time.Hour).UnixNano()}}))
			publish(t, topicOf(t, b, "bare"), "in the topic")
			local, w := subscribe(t, c, 3, Terms{})
			ids := message.IDs(takeBodies(t, local, w, 3))
			remote, w := subscribe(t, c, 1, Terms{Remote: true})
			takeBodies(t, remote, w, 1)

			succeed(t, b.Save())
			b.Suspend(false) // as a drain does that ends now
			local.Finish(ids[:1], noFailure(t))
			local.Requeue(ids[1:2], []time.Duration{0}, noFailure(t))
			wantIDs(t, take(local))
			if err := topic.Put(bodies(0, "late")); !errors.Is(err, ErrExiting) {
				t.Errorf("a publish got %v", err)
			}
			succeed(t, b.Republish(Again{Topic: "dead", Messages: []message.Message{{Body: "letter"}}}))
			succeed(t, c.Accept([]message.Message{{ID: 1, Body: "drained", Due: time.Now().Add(time.Hour).UnixNano()}}))

			killed, stopped := reload(t, afterKill(t, b)), reload(t, b)
			if killed.FindTopic("bare") == nil {
				t.Error("nsqd.dat was not saved")
			}
			wantDelivered(t, killed, "t", "finished", "lent", "requeued", "unanswered", "waiting")
			wantDelivered(t, stopped, "t", "lent", "requeued", "unanswered", "waiting")
			time.Sleep(time.Hour)
			for _, next := range []*Broker{killed, stopped} {
				wantDelivered(t, next, "t", "deferred", "drained")
				wantDelivered(t, next, "bare", "in the topic")
				wantDelivered(t, next, "dead", "letter")
			}
		})
	}
}

// busyChannel returns a channel with message a in flight and b waiting.
func busyChannel(t *testing.T) (*Broker, *Topic) {
	b := loadBroker(t, testOptions(t))
	topic := topicOf(t, b, "t")
	s, w := subscribe(t, channelOf(t, topic, "c"), 1, Terms{})
	publish(t, topic, "a", "b")
	takeBodies(t, s, w, 1)
	return b, topic
}

func TestMessagesDroppedDuringAStopStayAway(t *testing.T) {
	for _, drop := range []func(*Topic, string) error{(*Topic).EmptyQueue, (*Topic).DeleteChannel} {
		synctest.Test(t, func(t *testing.T) {
			b, topic := busyChannel(t)
			succeed(t, b.Save())
			succeed(t, drop(topic, "c"))
			wantDelivered(t, afterKill(t, b), "t")
		})
	}
}

func TestCloseWritesWhatSaveCouldNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := busyChannel(t)
		blockDisk(t, &b.options, QueueName("t", "c")) // its first file
		if b.Save() == nil {
			t.Error("Save reported no error")
		}
		wantDelivered(t, reload(t, b), "t", "a", "b")
	})
}

// closingJournals notes whether it was closed.
type closingJournals struct {
	noJournals
	closed bool
}

func (j *closingJournals) Close() error {
	j.closed = true
	return nil
}

func TestAFailedLoadLeavesNothingRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, _ := busyChannel(t)
		succeed(t, old.Close())
		o, journals := old.options, new(closingJournals)
		o.Journals = journals
		diskOf(&o).Fail(testdisk.Open, "nsqd.dat.*")
		b := New(o)
		if err := b.Load(); err == nil || !journals.closed || !b.FindTopic("t").FindChannel("c").exiting {
			t.Errorf("Load returns %v, and has left a journal or a channel open", err)
		}
		diskOf(&o).Mend()
		wantDelivered(t, reload(t, old), "t", "a", "b")
	})
}

func TestFlightCopiesOutlastAStopThatCannotWrite(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.run(Terms{}, "a", "b")
		succeed(t, s.Save())
		s.disk.Fail(testdisk.Write, "t?c.*")
		wantError(t, s.Close(), testdisk.Err)
		s.kill()
		s.wantLeft("a", "b")
	})
}

func TestStopCopiesAJobInFlightBeforeItsDiskQueueForgetsIt(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.run(Terms{}, "a")
		s.disk.Before(func(op testdisk.Op, name string) error {
			if op == testdisk.Remove && strings.HasPrefix(name, "t:c.") && len(s.channel().flightCopies.read()) == 0 {
				t.Errorf("a kill after the removal of %s would lose the job", name)
			}
			return nil
		})
		defer s.disk.Mend()
		succeed(t, s.Save())
	}, withoutMemory)
}
