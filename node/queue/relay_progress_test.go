package queue

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestProgressRestartsOnlyDeliveriesThatMayHaveWaited(t *testing.T) {
	worker := processNamed("worker")
	for name, c := range map[string]struct {
		before     func(*Subscription) // after 10 s
		progress   Progress            // after 40 s
		timesOutAt time.Duration
	}{
		"behind an older one":         {nil, Progress{worker, 50 * time.Second}, 100 * time.Second},
		"behind a younger one":        {nil, Progress{worker, 25 * time.Second}, 100 * time.Second},
		"far older than the answered": {nil, Progress{worker, 15 * time.Second}, time.Minute},
		"of another process":          {nil, Progress{processNamed("other"), 50 * time.Second}, time.Minute},
		"touched": {
			func(s *Subscription) { s.Touch([]message.ID{1}, ignoreLate) }, Progress{worker, 50 * time.Second}, 70 * time.Second,
		},
		"overtaken": {
			func(s *Subscription) { s.Finish([]message.ID{2}, ignoreLate) }, Progress{worker, 50 * time.Second}, time.Minute,
		},
		"of a consumer that has left": {(*Subscription).Close, Progress{worker, 50 * time.Second}, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				channel, began := testChannel(t, testOptions(t)), time.Now()
				sleepUntil := func(at time.Duration) { time.Sleep(at - time.Since(began)) }
				s, _ := subscribe(t, channel, 2, Terms{MsgTimeout: time.Minute, Process: "worker"})
				for id := range message.ID(2) {
					put(t, channel, numbered(id+1, 1))
					wantIDs(t, take(s), id+1)
					time.Sleep(5 * time.Second)
				}
				if c.before != nil {
					c.before(s)
				}
				sleepUntil(40 * time.Second)
				SiblingsOf(channel).NoteProgress(c.progress)
				sleepUntil(c.timesOutAt - time.Second)
				early := channel.Depth()
				sleepUntil(c.timesOutAt + time.Second)
				if early != 0 || channel.Depth() == 0 {
					t.Errorf("%d messages had timed out before %v and %d after, want none and some", early, c.timesOutAt, channel.Depth())
				}
			})
		})
	}
}

// With a stock nsqd, the second of the node's own messages would time out behind the first.
func TestProgressWithOwnMessagesRestartsOnlyRelayedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, source := withSource(t, testOptions(t))
		s, _ := subscribe(t, c, 3, Terms{MsgTimeout: time.Minute, Process: "worker"})
		put(t, c, numbered(1, 2))
		wantIDs(t, take(s), 1, 2)
		source.inlet.Deliver(numbered(3, 1))
		wantIDs(t, take(s), 3)
		s.SetReady(0)
		time.Sleep(50 * time.Second)
		s.Finish([]message.ID{1}, noFailure(t))
		time.Sleep(20 * time.Second)
		if depth := c.Depth(); depth != 1 {
			t.Errorf("%d of the node's own messages have timed out, want 1", depth)
		}
		s.Finish([]message.ID{3}, noFailure(t))
	})
}

func TestTouchesDoNotRestartTheirOwnLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		c, source := withSource(t, o)
		s, _ := subscribe(t, c, 2, Terms{MsgTimeout: o.MaxMsgTimeout, Process: "worker"})
		source.inlet.Deliver(numbered(1, 2))
		wantIDs(t, take(s), 1, 2)
		for range 3 {
			time.Sleep(o.MaxMsgTimeout / 4)
			s.Touch([]message.ID{1, 2}, noFailure(t))
		}
		time.Sleep(o.MaxMsgTimeout/4 + time.Second)
		if left := s.Finish(nil, noFailure(t)); left != 0 {
			t.Errorf("%d messages are still in flight", left)
		}
	})
}

// watchingOutlet records the progress that other nodes would be told of.
type watchingOutlet struct{ told []Progress }

func (*watchingOutlet) Unserved()               {}
func (o *watchingOutlet) Progressed(p Progress) { o.told = append(o.told, p) }

func TestOnlySlowAnswersOfNamedConsumersAreReportedWhileMessagesAreLent(t *testing.T) {
	for name, c := range map[string]struct {
		process string
		takes   time.Duration
		isLent  bool
		want    []Progress
	}{
		"once for a batch": {"worker", 10 * time.Second, true, []Progress{{processNamed("worker"), 10 * time.Second}}},
		"quick":            {"worker", 100 * time.Millisecond, true, nil},
		"without a name":   {"", 10 * time.Second, true, nil},
		"nothing is lent":  {"worker", 10 * time.Second, false, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				channel, outlet := testChannel(t, testOptions(t)), &watchingOutlet{}
				channel.SetOutlet(outlet)
				put(t, channel, numbered(1, 3))
				s, _ := subscribe(t, channel, 2, Terms{MsgTimeout: time.Minute, Process: c.process})
				wantIDs(t, take(s), 1, 2)
				if node, _ := subscribe(t, channel, 0, Terms{MsgTimeout: time.Minute, Remote: true}); c.isLent {
					node.Ask(1, nil)
					wantIDs(t, take(node), 3)
				}
				time.Sleep(c.takes)
				s.Finish([]message.ID{1, 2}, noFailure(t))
				if !slices.Equal(outlet.told, c.want) {
					t.Errorf("the other nodes were told %v, want %v", outlet.told, c.want)
				}
			})
		})
	}
}
