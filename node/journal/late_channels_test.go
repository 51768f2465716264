package journal

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// limitedRoom is a Space with a chosen number of bytes above its reserve.
type limitedRoom struct {
	soleUser
	bytes atomic.Int64
}

func (s *limitedRoom) AboveReserve() int64 { return s.bytes.Load() }

// doubt is a KeepRule.
type doubt struct {
	isOver atomic.Bool
	most   int64
}

func (d *doubt) MayLackChannels() bool { return !d.isOver.Load() }
func (d *doubt) MostKeptBytes() int64  { return cmp.Or(d.most, 1<<40) }

func backdate(t *testing.T, c *Cursor) {
	t.Helper()
	if isDone, err := c.Backdate(0); !isDone || err != nil {
		t.Fatalf("backdated: %t, %v", isDone, err)
	}
}

// lateDepth returns how many messages a new channel gets that is older than all of them.
func lateDepth(t *testing.T, topic *Topic, channel string) int64 {
	t.Helper()
	c, _ := topic.OpenCursor(channel, 0, nil)
	backdate(t, c)
	defer func() { must(t, topic.journal.RemoveChannel(channel, topic.Name())) }()
	return c.Depth()
}

func publishAndFinish(t *testing.T, topic *Topic, c *consumer, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		publishOld(t, topic, 0, body)
		synctest.Wait()
		c.finish(body)
	}
}

func TestMessagesInDoubtStayThroughTidyingsAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(1)
		j := openOn(t, d, Options{})
		topic, c := orders(t, j)
		c.cursor.Want(100)
		var rule doubt
		rule.isOver.Store(true)
		topic.KeepBy(&rule)
		publishAndFinish(t, topic, c, "certain")
		rule.isOver.Store(false)
		publishAndFinish(t, topic, c, "one")
		lateDepth(t, topic, "removed")
		publishAndFinish(t, topic, c, "two")
		time.Sleep(2 * idleDelay)
		if n := topic.Retained(); n != 0 || !topic.Idle() || j.Usage()["orders"] != (Usage{}) {
			t.Errorf("%d messages are retained, and the usage is %+v", n, j.Usage())
		}
		must(t, j.Close())

		j = openOn(t, d, Options{})
		defer j.Close()
		topic = j.topic("orders")
		if n := lateDepth(t, topic, "removed"); n != 1 {
			t.Errorf("a channel that returns gets %d messages, want the one after its removal", n)
		}
		late := subscribe(t, topic, "late")
		backdate(t, late.cursor)
		if got := late.take(t, 2); !slices.Equal(got, []string{"one", "two"}) {
			t.Errorf("the late channel got %q", got)
		}
	})
}

func TestLateChannelGetsWhatALeaderWithASlowClockHasTaken(t *testing.T) {
	const lag = 15 * time.Second
	for _, c := range []struct {
		what      string
		failsOver bool
		skew      message.Skew
		want      int64
	}{
		{"a slow clock may have led", true, message.Skew{Lead: lag, Ago: -time.Hour}, 2},
		{"it was gone before the channel came", true, message.Skew{Lead: lag, Ago: time.Minute}, 1},
		{"the other clock is fast", true, message.Skew{Lead: -lag, Ago: -time.Hour}, 1},
		{"this leader has dated all", false, message.Skew{Lead: lag, Ago: -time.Hour}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := Options{Clock: new(message.Clock)}
			o.Clock.AddSkew(c.skew)
			g, j := newGroup(t, 1, o)
			topic, _ := orders(t, j)
			topic.KeepBy(new(doubt))
			publishOld(t, topic, lag+time.Second, "older by every clock")
			created := o.Clock.Now()
			publishOld(t, topic, lag, "newer by the slow clock")
			publishOld(t, topic, 0, "newer by every clock")
			if c.failsOver {
				g.agree(j)
				g.nodes[0].crash()
				topic = g.nodes[1].lead().topic("orders")
			}
			late, _ := topic.OpenCursor("late", 0, nil)
			if isDone, err := late.Backdate(created); !isDone || err != nil || late.Depth() != c.want {
				t.Errorf("%s: the channel gets %d messages, want %d (%t, %v)", c.what, late.Depth(), c.want, isDone, err)
			}
		})
	}
}

func TestLateChannelIsNotBackdatedByMessagesOfAFastClockThatAreNotKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := openOn(t, newDisk(1), Options{})
		defer j.Close()
		topic, _ := orders(t, j)
		publishOld(t, topic, -time.Minute, "from a fast clock")
		topic.KeepBy(new(doubt))
		publishOld(t, topic, time.Second, "older")
		created := topic.clock().Now()
		publishOld(t, topic, 0, "newer")
		late, _ := topic.OpenCursor("late", 0, nil)
		if isDone, err := late.Backdate(created); !isDone || err != nil || late.Depth() != 1 {
			t.Errorf("the channel gets %d messages, want the newer one (%t, %v)", late.Depth(), isDone, err)
		}
	})
}

func TestLateChannelGetsWhatWasPublishedBeforeTheClockWasSetForward(t *testing.T) {
	for _, setAfterCreation := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			const step = time.Minute
			o := Options{Clock: new(message.Clock)}
			j := openOn(t, newDisk(1), o)
			defer j.Close()
			topic, _ := orders(t, j)
			topic.KeepBy(new(doubt))
			setIf := func(isNow bool) {
				if o.Clock.State(); isNow { // a node looks at its clock all the time
					o.Clock.Set(step)
					o.Clock.State()
				}
			}
			publish := func(body string) {
				publishOld(t, topic, time.Since(o.Clock.Time()), body)
				time.Sleep(time.Second)
			}
			setIf(!setAfterCreation)
			publish("older")
			created := time.Now().Add(step).UnixNano() // as the clock is set in the end
			publish("newer")
			setIf(setAfterCreation)
			late, _ := topic.OpenCursor("late", 0, nil)
			if isDone, err := late.Backdate(created); !isDone || err != nil || late.Depth() != 1 {
				t.Errorf("set after the creation: %t: the channel gets %d messages (%t, %v)", setAfterCreation, late.Depth(), isDone, err)
			}
		})
	}
}

func TestKeepingEndsOnlyForTheMessagesOfItsMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := openOn(t, newDisk(1), Options{})
		defer j.Close()
		topic, c := orders(t, j)
		c.cursor.Want(100)
		topic.KeepBy(new(doubt))
		publishAndFinish(t, topic, c, "one")
		mark, _ := topic.Keeping()
		publishAndFinish(t, topic, c, "two")
		topic.StopKeeping(mark)
		if n := lateDepth(t, topic, "late"); n != 1 {
			t.Errorf("%d messages are kept, want the one behind the mark", n)
		}
		mark, _ = topic.Keeping()
		topic.StopKeeping(mark)
		topic.SetRevocable(true)
		publishAndFinish(t, topic, c, "a job with an id")
		if _, keeps := topic.Keeping(); keeps {
			t.Error("the topic still keeps messages")
		}
	})
}

func TestKeptMessagesOfTheLargestTopicGiveWayFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1000
		room := &limitedRoom{soleUser: soleUser{&Options{}}}
		room.bytes.Store(keptShare * 10 * size)
		j := openOn(t, newDisk(1), Options{Space: room})
		defer j.Close()
		topics := map[string]*Topic{}
		for name, count := range map[string]int{"quiet": 2, "busy": 30} {
			topic := j.topic(name)
			c := subscribe(t, topic, "billing")
			topic.SetOpen(true)
			c.cursor.Want(100)
			topic.KeepBy(new(doubt))
			for _, number := range numbered(0, count) {
				publishAndFinish(t, topic, c, number+strings.Repeat("x", size))
			}
			topics[name] = topic
		}
		time.Sleep(time.Second)
		if quiet, busy := lateDepth(t, topics["quiet"], "late"), lateDepth(t, topics["busy"], "late"); quiet != 2 || busy != 7 {
			t.Errorf("the topics keep %d and %d messages, want 2 and 7", quiet, busy)
		}
		topics["busy"].KeepBy(&doubt{most: 6 * size})
		time.Sleep(time.Second)
		if n := lateDepth(t, topics["busy"], "later"); n != 3 {
			t.Errorf("the busy topic keeps %d messages under a limit, want 3", n)
		}
		room.bytes.Store(-1)
		time.Sleep(time.Second)
		if n := lateDepth(t, topics["quiet"], "last"); n != 0 {
			t.Errorf("%d messages stay on a disk without room", n)
		}
	})
}

func TestChannelThatHasReadOnGetsALargeGapInSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := openOn(t, newDisk(1), Options{})
		defer j.Close()
		topic, _ := orders(t, j)
		topic.KeepBy(new(doubt))
		publish(t, topic, numbered(0, recallStep+10)...)
		late := subscribe(t, topic, "late")
		publish(t, topic, "new")
		late.take(t, 1)
		for range 3 {
			if isDone, err := late.cursor.Backdate(0); isDone || err != nil || late.cursor.Depth() != recallStep {
				t.Fatalf("backdated: %t, %v, with a depth of %d", isDone, err, late.cursor.Depth())
			}
		}
		late.take(t, 1000)
		backdate(t, late.cursor)
		if got := late.take(t, recallStep+11); len(slices.Compact(slices.Sorted(slices.Values(got)))) != len(got) || late.cursor.Depth() != 0 {
			t.Errorf("a message came twice, or %d are left", late.cursor.Depth())
		}
	})
}
