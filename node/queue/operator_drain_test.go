package queue

import (
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// receiver is another node, which stores batches.
type receiver struct {
	got  []message.Message
	left int // batches that it still accepts; -1 is all
}

var errReceiverGone = errors.New("receiver is gone")

func (h *receiver) take(batch []message.Message) error {
	if h.left == 0 {
		return errReceiverGone
	}
	h.left--
	h.got = append(h.got, batch...)
	return nil
}

func (h *receiver) bodies() (texts []string) {
	for _, m := range h.got {
		texts = append(texts, m.Body)
	}
	return texts
}

// suspendedChannel returns a suspended broker with a channel that holds the numbers from 1 to n, first in memory and then on disk.
func suspendedChannel(t *testing.T, memory int64, n int) (*Broker, *Channel) {
	t.Helper()
	o := testOptions(t)
	o.MemQueueSize, o.MaxBytesPerFile, o.SyncEvery = memory, 3000, 3
	b := loadBroker(t, o)
	topic := topicOf(t, b, "t")
	c := channelOf(t, topic, "c")
	for _, text := range numberedBodies(1, n) {
		publish(t, topic, text)
	}
	b.Suspend(true)
	return b, c
}

func TestTransferKeepsOrder(t *testing.T) {
	for name, memory := range map[string]int64{"all in memory": 1000, "some on disk": 10, "all on disk": 0} {
		t.Run(name, func(t *testing.T) {
			b, c := suspendedChannel(t, memory, 120)
			h := receiver{left: -1}
			given, err := c.Transfer(h.take, false)
			if err != nil || given != 120 {
				t.Fatalf("transferred %d, err %v", given, err)
			}
			wantBodies(t, h.bodies(), numberedBodies(1, 120)...)
			if d := c.stats().Depth; d != 0 {
				t.Errorf("%d are left, want 0", d)
			}
			b.Suspend(false)
			publish(t, topicOf(t, b, "t"), "121") // the files go on where they should
			next := reload(t, b)
			next.Suspend(true)
			h = receiver{left: -1}
			if _, err := next.FindTopic("t").FindChannel("c").Transfer(h.take, false); err != nil {
				t.Fatal(err)
			}
			wantBodies(t, h.bodies(), "121")
		})
	}
}

func TestOnlyARefusalWaitsForPublishers(t *testing.T) {
	for _, reason := range []error{ErrDraining, nil} {
		synctest.Test(t, func(t *testing.T) {
			b, c := suspendedChannel(t, 10, 1)
			slowPublish := &b.FindTopic(c.Topic()).publishing
			slowPublish.RLock()
			go func() {
				time.Sleep(time.Second)
				slowPublish.RUnlock()
			}()
			began := time.Now()
			b.Refuse(reason)
			if waited := time.Since(began) > 0; waited != (reason != nil) {
				t.Errorf("with the reason %v it has waited: %t", reason, waited)
			}
			b.FindTopic(c.Topic()).AwaitPublishers()
		})
	}
}

func TestRefusedBatchStays(t *testing.T) {
	for name, memory := range map[string]int64{"in memory": 10000, "on disk": 0} {
		t.Run(name, func(t *testing.T) {
			_, c := suspendedChannel(t, memory, MoveMessages+7)
			h := receiver{left: 1}
			given, err := c.Transfer(h.take, false)
			if !errors.Is(err, errReceiverGone) || given != MoveMessages {
				t.Fatalf("transferred %d, err %v", given, err)
			}
			second := receiver{left: -1}
			if _, err := c.Transfer(second.take, false); err != nil {
				t.Fatal(err)
			}
			wantBodies(t, append(h.bodies(), second.bodies()...), numberedBodies(1, MoveMessages+7)...)
		})
	}
}

// TestBatchStaysOnDiskUntilItIsStored reads the files while the receiver has not answered.
func TestBatchStaysOnDiskUntilItIsStored(t *testing.T) {
	b, c := suspendedChannel(t, 0, 50)
	looked := false
	_, err := c.Transfer(func(batch []message.Message) error {
		looked = true
		killed := *c.options
		killed.DataPath = t.TempDir()
		if err := os.CopyFS(killed.DataPath, os.DirFS(c.options.DataPath)); err != nil {
			t.Fatal(err)
		}
		if d := spool.Open(QueueName("t", "c"), killed.spool(&spool.Health{}), nil).Depth(); d != 50 || len(batch) != 50 {
			t.Errorf("the files hold %d of %d", d, len(batch))
		}
		return errReceiverGone
	}, false)
	if !errors.Is(err, errReceiverGone) || !looked {
		t.Fatal(looked, err)
	}
	if d := reload(t, b).FindTopic("t").FindChannel("c").contents.depth(); d != 50 {
		t.Errorf("%d are left, want 50", d)
	}
}

func TestTransferOfDeferredAndInFlight(t *testing.T) {
	b := loadBroker(t, testOptions(t))
	topic := topicOf(t, b, "t")
	c := channelOf(t, topic, "c")
	due := time.Now().Add(time.Hour).UnixNano()
	if err := topic.Put([]message.Message{{Body: "late", Due: due}, {Body: "later", Due: due + 1}, {Body: "flies"}, {Body: "waits"}}); err != nil {
		t.Fatal(err)
	}
	s, _ := subscribe(t, c, 1, Terms{})
	if got := take(s); len(got) != 1 {
		t.Fatal(got)
	}
	b.Suspend(true)
	s.SetReady(10)
	if got := take(s); len(got) != 0 {
		t.Fatalf("a suspended channel delivered %v", got)
	}

	h := receiver{left: -1}
	if _, err := c.Transfer(h.take, false); err != nil {
		t.Fatal(err)
	}
	if len(h.got) != 3 || h.got[0].Body != "waits" || h.got[1].Due < due || h.got[2].Due < due {
		t.Fatalf("got %+v", h.got)
	}
	if _, err := c.Transfer(h.take, true); err != nil {
		t.Fatal(err)
	}
	if last := h.got[3]; last.Body != "flies" || last.Attempts != 1 {
		t.Fatalf("got %+v, want Body flies, Attempts 1", last)
	}
	if st := c.stats(); st.Depth != 0 || st.InFlight != 0 || st.Deferred != 0 {
		t.Fatalf("left are %+v, want Depth 0, InFlight 0, Deferred 0", st)
	}
}

func TestDeferredMessagesOnDiskKeepDueTime(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 0
	b := loadBroker(t, o)
	topic := topicOf(t, b, "t")
	due := time.Now().Add(time.Hour).UnixNano()
	if err := topic.Put([]message.Message{{Body: "1"}, {Body: "2", Due: due}}); err != nil {
		t.Fatal(err)
	}
	b.Suspend(true)
	channelOf(t, topic, "new") // must not be given anything
	h := receiver{left: -1}
	if given, err := topic.Transfer(h.take); err != nil || given != 2 {
		t.Fatal(given, err)
	}
	if h.got[0].Due != 0 || h.got[1].Due != due {
		t.Fatalf("got %+v, due at %d", h.got, due)
	}
}

func TestTransferIncludesNewMessages(t *testing.T) {
	_, c := suspendedChannel(t, 1000, 5)
	late := bodies(900, "late")
	h := receiver{left: -1}
	_, err := c.Transfer(func(batch []message.Message) error {
		if late != nil {
			put(t, c, late)
			late = nil
		}
		return h.take(batch)
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	wantBodies(t, h.bodies(), "1", "2", "3", "4", "5", "late")
}

func TestEmptyDuringTransferKeepsNewMessages(t *testing.T) {
	for name, memory := range map[string]int64{"in memory": 1000, "on disk": 0} {
		t.Run(name, func(t *testing.T) {
			b, c := suspendedChannel(t, memory, 5)
			first := true
			h := receiver{left: -1}
			for range 2 {
				_, err := c.Transfer(func(batch []message.Message) error {
					if first {
						first = false
						if err := c.Empty(); err != nil {
							t.Error(err)
						}
						fresh := bodies(900, "6")
						put(t, c, fresh)
					}
					return h.take(batch)
				}, false)
				if err != nil && !errors.Is(err, spool.ErrMoved) {
					t.Fatal(err)
				}
			}
			if got := h.bodies(); !slices.Contains(got, "6") {
				t.Errorf("got %v", got)
			}
			_ = b
		})
	}
}

func TestTransferSkipsDamagedFiles(t *testing.T) {
	b, c := suspendedChannel(t, 0, 250)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	overwrite(t, filesLike(t, c.options, "t:c.diskqueue.0*")[0], 0, "\xff\xff\xff\xff")
	next := loadBroker(t, &b.options)
	next.Suspend(true)
	h := receiver{left: -1}
	if _, err := next.FindTopic("t").FindChannel("c").Transfer(h.take, false); err != nil {
		t.Fatal(err)
	}
	if n := len(h.got); n == 0 || n >= 250 {
		t.Errorf("%d messages came, want those of the sound files", n)
	}
}

func TestRefuseRejectsPublishesUntilCleared(t *testing.T) {
	b := loadBroker(t, testOptions(t))
	old := topicOf(t, b, "old")
	b.Refuse(ErrDraining)
	for _, topic := range []*Topic{old, topicOf(t, b, "new")} {
		if err := topic.Put(bodies(0, "x")); !errors.Is(err, ErrDraining) {
			t.Errorf("%s: %v", topic.Name(), err)
		}
	}
	b.Refuse(nil)
	publish(t, old, "x")
	if d := old.queue.depth(); d != 1 {
		t.Errorf("%d messages, want 1", d)
	}
}

func TestAcceptedMessagesKeepTheirIdentity(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 1
	b := loadBroker(t, o)
	topic := topicOf(t, b, "t")
	c, other := channelOf(t, topic, "c"), channelOf(t, topic, "other")
	batch := []message.Message{{ID: 7, Timestamp: 70, Attempts: 3, Body: "a"}, {ID: 8, Timestamp: 80, Attempts: 4, Body: "b"}}
	if err := c.Accept(batch); err != nil {
		t.Fatal(err)
	}
	s, w := subscribe(t, c, 10, Terms{})
	got := take(s)
	for len(got) < 2 {
		<-w.woken
		got = append(got, take(s)...)
	}
	for i, m := range got {
		if m.ID != batch[i].ID || m.Timestamp != batch[i].Timestamp || m.Attempts != batch[i].Attempts+1 || m.Body != batch[i].Body {
			t.Errorf("got %+v, want %+v", m, batch[i])
		}
	}
	if d := other.stats().Depth; d != 0 {
		t.Errorf("the other channel got %d, want 0", d)
	}
	if err := topic.Accept([]message.Message{{ID: 9, Body: "all"}}); err != nil {
		t.Fatal(err)
	}
	if d := other.stats().Depth; d != 1 {
		t.Errorf("the other channel got %d, want 1", d)
	}
}

func overwrite(t *testing.T, file string, at int64, with string) {
	t.Helper()
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte(with), at); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyOwnAbandonedJobsWithoutAKeyLeaveAtOnce(t *testing.T) {
	for settings, want := range map[string][]string{"": {"abandoned"}, byLetter: nil} {
		inScene(t, settings, func(t *testing.T, s *scene) {
			s.run(Terms{}, "connected")
			gone, _ := s.run(Terms{}, "abandoned")
			gone.Close()
			source := &fakeSource{t: t, c: s.channel()}
			source.inlet, _ = s.channel().Attach(source)
			gone = s.worker(Terms{})
			source.lend(1, 1)
			wantNow(t, gone, "relayed")
			gone.Close()

			s.Suspend(true)
			counted, target := s.AbandonedJobs(), &receiver{left: -1}
			_, err := s.channel().TransferAbandoned(target.take)
			succeed(t, err)
			wantBodies(t, target.bodies(), want...)
			if moved := s.channel().moved.Load(); int(counted) != len(want) || int(moved) != len(want) {
				t.Errorf("%d jobs count as abandoned and %d as moved, want %d", counted, moved, len(want))
			}
		})
	}
}
