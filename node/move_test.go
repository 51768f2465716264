package node

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// atEachTurn runs a test once for each question and each answer on the streams of its first node. The test passes to
// arm what should happen before that one is sent.
func atEachTurn(t *testing.T, name string, test func(t *testing.T, arm func(*testStreams, func() error))) {
	for turn, more := int32(1), true; more; turn++ {
		var turns atomic.Int32
		var asking atomic.Bool
		runInBubble(t, fmt.Sprint(name, " at turn ", turn), func(t *testing.T) {
			test(t, func(s *testStreams, strike func() error) {
				hook := func(asks bool) func(string) error {
					return func(string) error {
						if asking.Swap(asks) != asks && turns.Add(1) == turn {
							return strike()
						}
						return nil
					}
				}
				s.before, s.after = hook(true), hook(false)
			})
		})
		more = turns.Load() >= turn
	}
}

func TestTroubleAtAnyStepOfAMoveLosesNothing(t *testing.T) {
	for _, trouble := range []trouble{linkIsCut, targetDrains, writesFail} {
		atEachTurn(t, trouble.name, func(t *testing.T, arm func(*testStreams, func() error)) {
			from, to := linkedPair(t, onDisk)
			from.put(t, "t", "x", "y")
			d, streams := startDrainer(t, from, to)
			arm(streams, func() error {
				trouble.set(from, to, true)
				return nil
			})
			remaining := []*testNode{to}
			if !drainAndLeave(t, d) {
				remaining = append(remaining, from)
			}
			trouble.set(from, to, false)
			time.Sleep(recovery)
			wantDelivered(t, "x y", remaining...)
		})
	}
}

func TestDrainOutlastsALostWriteAtAnyStep(t *testing.T) {
	for _, durability := range []string{"memory", "disk"} {
		atEachTurn(t, durability, func(t *testing.T, arm func(*testStreams, func() error)) {
			all := meshOf(t, policy.Policy{"durability": durability}, with("a", "b"), with("a"))
			all[0].put(t, "t", "x", "y")
			all[0].broker.FindTopic("t").Pause(true)
			all[0].put(t, "t", "z")
			d, streams := startDrainer(t, all...)
			arm(streams, func() error { return net.ErrClosed })
			wantToLeave(t, d)
			wantDelivered(t, "x y z", all[1])
		})
	}
}

func TestSourceKeepsItsLogUntilTheTargetHasSyncedTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := linkedPair(t, onDisk) // only the last step of the move syncs such a journal
		to.put(t, "t", "own")
		from.put(t, "t", "x", "y")
		d, _ := startDrainer(t, from, to)
		syncsFail.set(from, to, true)
		wantToStay(t, d, syncsFail.name)
		syncsFail.set(from, to, false)
		time.Sleep(recovery)
		wantToLeave(t, d)
		wantDelivered(t, "own x y", to)
	})
}

func TestMoveCopesWithAChangeAtAnyStep(t *testing.T) {
	for name, change := range map[string]func(t *testing.T, from, to *testNode) (added string){
		"dead letters arrive": func(t *testing.T, from, _ *testNode) string {
			if deadLettered.send(from, from.batchOf("late1", "late2")) != nil {
				return "" // they stay in their channel
			}
			return "late1 late2"
		},
		"the target loses its incomplete copy": func(t *testing.T, _, to *testNode) string {
			for _, log := range to.logs(journal.Arriving) {
				noError(t, log.Drop())
			}
			return ""
		},
	} {
		atEachTurn(t, name, func(t *testing.T, arm func(*testStreams, func() error)) {
			from, to := linkedPair(t, onDisk)
			from.put(t, "t", "x", "y")
			d, streams := startDrainer(t, from, to)
			var added shared[string]
			arm(streams, func() error {
				go func() { added.set(change(t, from, to)) }()
				time.Sleep(time.Millisecond)
				return nil
			})
			wantToLeave(t, d)
			wantDelivered(t, "x y "+added.get(), to)
		})
	}
}

// logs returns the logs of topic t that are at a stage of their move.
func (n *testNode) logs(stage journal.Stage) []durable.Log {
	topic := n.broker.FindTopic("t")
	if topic == nil {
		return nil
	}
	return slices.DeleteFunc(durable.Of(topic).Logs(), func(l durable.Log) bool { return l.Stage() != stage })
}

// restart stops a node, and returns its next run, which has synced with some others.
func (n *testNode) restart(t *testing.T, p policy.Policy, others ...*testNode) *testNode {
	t.Helper()
	n.stop()
	synced := make(chan struct{})
	next := newJoiningNode(t, 1, n.o.Queues.dir, synced)
	next.configure(p)
	next.Start()
	for _, other := range others {
		link(t, next, other)
	}
	next.MatchChannels()
	close(synced)
	return next
}

func TestMoveInDoubtEndsWithEachMessageOnOneNode(t *testing.T) {
	for _, arrived := range []bool{false, true} {
		for _, then := range []string{"the link heals", "the source restarts", "the target has left"} {
			runInBubble(t, fmt.Sprintf("arrived: %t, %s", arrived, then), func(t *testing.T) {
				from, to := linkedPair(t, onDisk)
				from.channel(t, "earlier", "c")
				from.put(t, "t", "x", "y")
				d, streams := startDrainer(t, from, to)
				cut := sync.OnceFunc(func() { streams.cut.Store(true) })
				streams.before = func(string) error {
					if len(from.logs(journal.Leaving)) > 0 && (!arrived || len(to.logs(journal.Arrived)) > 0) {
						cut()
					}
					return nil
				}
				streams.after = streams.before
				wantToStay(t, d, "the move is in doubt")
				if d.Status().Waiting == 0 {
					t.Error("the hidden messages are not counted")
				}
				noError(t, d.Cancel())
				wantDelivered(t, "", from)

				here, there := "x y", ""
				if arrived {
					here, there = "", "x y"
				}
				wantDelivered(t, there, to)
				time.Sleep(recovery) // the target must remember a copy that is empty by now
				switch then {
				case "the link heals":
					streams.cut.Store(false)
				case "the source restarts":
					from = from.restart(t, onDisk, to)
				case "the target has left":
					from, here = from.restart(t, onDisk), "x y"
				}
				time.Sleep(recovery)
				wantDelivered(t, here, from)
				wantDelivered(t, "", to)
			})
		}
	}
}

func TestLongLogMovesWholeOrNotAtAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages = 7 // more than a page for each phase of the copy
		var free atomic.Int64
		from, to := newNode(t, 1), newNode(t, 2, func(o *Options) {
			o.Disk = NewDisk(func() (int64, int64) { return free.Load(), 1 << 30 })
		})
		from.configure(onDisk)
		to.configure(onDisk)
		from.channel(t, "t", "a")
		for i := range messages {
			from.put(t, "t", fmt.Sprint(i, strings.Repeat("x", move.PageBytes/2-100)))
		}
		from = from.restart(t, onDisk, to) // empties its cache
		d, streams := startDrainer(t, from, to)
		var isSlow atomic.Bool
		streams.after = func(string) error {
			if isSlow.Load() { // the target looks for abandoned copies meanwhile
				time.Sleep(200 * time.Millisecond)
			}
			return nil
		}
		wantToStay(t, d, "the target has no room")
		free.Store(1 << 30)
		from.disk.failsReads.Store(true)
		wantToStay(t, d, "it cannot read its log")
		from.disk.failsReads.Store(false)
		isSlow.Store(true)
		wantToLeave(t, d)
		if got := len(consume(t, "t", "a", to)); got != messages {
			t.Errorf("got %d messages, want %d", got, messages)
		}
	})
}

func TestSaferPolicyMovesEveryLogOnceThatIsPossible(t *testing.T) {
	for name, raise := range map[string]func(t *testing.T, from, to *testNode) (holder *testNode){
		"to another journal": func(_ *testing.T, from, _ *testNode) *testNode {
			from.configure(fsynced)
			return from
		},
		"from a sidecar": func(t *testing.T, from, to *testNode) *testNode {
			to.lead(t, true)
			to.configure(replicated)
			from.configure(replicated)
			return to
		},
		"to a home that replaces": func(t *testing.T, from, to *testNode) *testNode {
			setPolicy(t, from, to, "t", policy.Policy{"replace": "body", "durability": "fsync", "home": "2"})
			return to
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			from, to := sidecarAndNode(t, onDisk)
			from.put(t, "t", "x", "y", "later@10s")
			noError(t, sentBack.send(from, from.batchOf("back1", "back2")))
			linkIsCut.set(from, to, true)
			holder := raise(t, from, to)
			time.Sleep(recovery)
			linkIsCut.set(from, to, false)
			time.Sleep(recovery)
			if s := from.Stats("t", "")[0]; s.LessSafe > 0 || s.Move != nil {
				t.Errorf("%d messages are less safe, and the move is %+v; want it done", s.LessSafe, s.Move)
			}
			wantDelivered(t, "x y back1 back2", holder)
			time.Sleep(5 * time.Second)
			wantDelivered(t, "later", holder)
		})
	}
}

func TestEachRaiseMovesEveryTopicAndEmptiedLogsGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := meshOf(t, nil, with("a", "b"))[0]
		for range 2 {
			n.configure(onDisk)
			n.put(t, "t", "x")
			for i := range 10 { // both rounds together are more moves than may run at once
				n.put(t, fmt.Sprint("u", i), "x")
			}
			n.configure(fsynced)
			time.Sleep(recovery)
			for _, s := range n.Stats("", "") {
				if s.LessSafe > 0 {
					t.Errorf("topic %s has %d messages that are less safe", s.Name, s.LessSafe)
				}
			}
			wantDelivered(t, "x", n)
			time.Sleep(recovery)
			if logs := durable.Of(n.broker.FindTopic("t")).Logs(); slices.ContainsFunc(logs, durable.Log.MovePending) {
				t.Error("an empty log of the move remains")
			}
		}
	})
}

func TestLogIsUsedAgainIfItsLastMessagesCannotBeCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := linkedPair(t, onDisk)
		to.o.MaxMsgSize = 1
		from.put(t, "t", "x")
		d, streams := startDrainer(t, from, to)
		add := sync.OnceFunc(func() { noError(t, deadLettered.send(from, from.batchOf("too-long"))) })
		streams.after = func(string) error {
			if copies := to.logs(journal.Arriving); len(copies) > 0 && copies[0].Export().Remaining() > 0 {
				add()
			}
			return nil
		}
		wantToStay(t, d, "the target has declined the last page")
		wantDelivered(t, "x too-long", from)
	})
}
