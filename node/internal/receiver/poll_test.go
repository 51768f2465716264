package receiver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestPollReturnsAsSoonAsThereIsAnyMessage(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		began := time.Now()
		n.want(pollOf("", 5, time.Minute), "")
		if waited := time.Since(began); waited != time.Minute {
			t.Errorf("an empty poll took %v", waited)
		}
		poll := n.background(t.Context(), pollOf("", 5, time.Minute))
		n.publish("a")
		if r := n.ended(poll); bodiesOf(r.messages) != "a" {
			t.Errorf("got %+v", r)
		}
	})
}

func TestOneBurstServesTheWaitingPollsInTurn(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		var polls []<-chan pollResult
		for range 3 {
			polls = append(polls, n.background(t.Context(), pollOf("", 2, time.Minute)))
		}
		n.publish("a b c d e f g")
		for i, want := range []string{"a b", "c d", "e f"} {
			if r := n.ended(polls[i]); bodiesOf(r.messages) != want {
				t.Errorf("poll %d got %+v", i, r)
			}
		}
	})
}

func TestNothingIsPrefetched(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish("a b c d")
		messages := n.want(pollOf("w", 3, 0), "a b c")
		wantReady := func(want int) {
			t.Helper()
			if ready := n.channel.LocalConsumers().Ready; ready != want {
				t.Errorf("the ready count is %d, want %d", ready, want)
			}
		}
		wantReady(3)
		n.wantCause(Accepted, finish, messages[0])
		wantReady(2)
		n.channel.Reclaim(queue.Reclaim{})
		wantReady(0)
		if depth := n.channel.Depth(); depth != 3 {
			t.Errorf("%d messages wait", depth)
		}
	})
}

func TestPollWithoutWaitFindsAMessageOnDisk(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish("a")
		n.want(pollOf("", 1, 0), "a")
	}, func(o *queue.Options) { o.MemQueueSize = 0 })
}

func TestOnlyTheFirstPollWaitsForTheRelay(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		newTestNode(t, n.mesh, nil)
		for _, want := range []time.Duration{attachTime, leastWait} {
			began := time.Now()
			if n.want(pollOf("", 1, 0), ""); time.Since(began) != want {
				t.Errorf("waited %v, want %v", time.Since(began), want)
			}
		}
	})
}

func TestShortWaitsOfANewWorker(t *testing.T) {
	for name, c := range map[string]struct {
		exact, brief, alone, established bool
		wait, want                       time.Duration
	}{
		"exact":                    {exact: true, wait: time.Millisecond, want: time.Millisecond},
		"exact, without a wait":    {exact: true},
		"brief":                    {brief: true, established: true, want: briefWait},
		"brief, with a wait":       {brief: true, established: true, wait: time.Minute, want: time.Minute},
		"brief, on a new channel":  {brief: true, want: attachTime},
		"brief, at the only node":  {brief: true, alone: true, want: briefWait},
		"plain, on an old channel": {established: true, want: attachTime},
	} {
		inBubble(t, nil, func(t *testing.T, n *testNode) {
			if !c.alone {
				newTestNode(t, n.mesh, nil)
			}
			p, began := pollOf("", 1, c.wait), time.Now()
			p.Exact, p.Brief, n.mesh.established = c.exact, c.brief, c.established
			if n.want(p, ""); time.Since(began) != c.want {
				t.Errorf("%s: waited %v, want %v", name, time.Since(began), c.want)
			}
		})
	}
}

func TestBatchIsBoundedInBytes(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		large := strings.Repeat("x", batchBytes/2) + " "
		n.publish(strings.Repeat(large, 3))
		if all, _ := n.receive(t.Context(), pollOf("", 100, 0)); len(all) != 2 {
			t.Errorf("got %d messages", len(all))
		}
	})
}

func TestHangUpCostsNoAttemptAndNoTime(t *testing.T) {
	errLeft := errors.New("left")
	for name, hangUp := range map[string]func(*testNode) error{
		"while it waits": func(n *testNode) error {
			ctx, cancel := context.WithCancel(n.t.Context())
			poll := n.background(ctx, pollOf("", 1, time.Minute))
			cancel()
			n.publish("a")
			return n.ended(poll).err
		},
		"during the write": func(n *testNode) error {
			n.publish("a")
			return n.Receive(n.t.Context(), pollOf("", 1, 0), func(*Batch) error { return errLeft })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(t *testing.T, n *testNode) {
				if hangUp(n) == nil {
					t.Error("the poll has succeeded")
				}
				if m := n.want(pollOf("", 1, 0), "a")[0]; m.attempts != 1 {
					t.Errorf("this is attempt %d", m.attempts)
				}
			})
		})
	}
}

func TestOnlyAMessageThatWasNeverSentKeepsItsPlace(t *testing.T) {
	for writeBegins, want := range map[bool]string{false: "a b c", true: "b c a"} {
		inBubble(t, nil, func(t *testing.T, n *testNode) {
			n.publish("a b c")
			_ = n.Receive(t.Context(), pollOf("", 1, 0), func(b *Batch) error {
				if writeBegins {
					b.BeginWrite()
				}
				return errors.New("left")
			})
			for _, m := range n.want(pollOf("", 3, 0), want) {
				if m.attempts != 1 {
					t.Errorf("got %+v, want the first attempt", m)
				}
			}
		})
	}
}

func TestBatchThatCannotBeWrittenIsSplit(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		poll := pollOf("", 10, 0)
		breakOff := func() {
			_ = n.Receive(t.Context(), poll, func(b *Batch) error {
				b.BeginWrite()
				return errors.New("too large")
			})
		}
		n.publish("a large b")
		breakOff()
		n.want(poll, "a")
		breakOff()
		n.want(poll, "b")
		n.publish("c")
		n.want(poll, "large c")
	})
}

// failsIf returns a check for a poll.
func failsIf(condition func() bool) func() error {
	return func() error {
		if condition() {
			return errors.New("no right")
		}
		return nil
	}
}

func TestPollThatEndsPassesItsSignalOn(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		gone := pollOf("", 1, time.Minute)
		gone.Check = failsIf(func() bool { return n.channel.Depth() > 0 })
		n.background(t.Context(), gone)
		next := n.background(t.Context(), pollOf("", 1, time.Minute))
		n.publish("a")
		if r := n.ended(next); bodiesOf(r.messages) != "a" {
			t.Errorf("got %+v", r)
		}
	})
}

func TestWaitingPollIsCheckedAgain(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		p, revoked := pollOf("", 1, time.Minute), time.Now().Add(2500*time.Millisecond)
		p.Check = failsIf(func() bool { return time.Now().After(revoked) })
		if _, err := n.receive(t.Context(), p); err == nil || time.Since(revoked) > time.Second {
			t.Errorf("it ended %v later, with %v", time.Since(revoked), err)
		}
	})
}

func TestRefusalEndsPollsButNotReceipts(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish("a")
		held := n.want(pollOf("", 1, 0), "a")
		poll := n.background(t.Context(), pollOf("", 1, time.Minute))
		n.Refuse(queue.ErrDraining)
		if err := n.ended(poll).err; err != queue.ErrDraining {
			t.Errorf("the waiting poll ended with %v", err)
		}
		n.Refuse(nil)
		n.want(pollOf("", 1, time.Second), "")
		n.Refuse(queue.ErrExiting)
		n.Refuse(nil)
		if _, err := n.receive(t.Context(), pollOf("", 1, 0)); err != queue.ErrExiting {
			t.Errorf("a new poll ended with %v", err)
		}
		n.wantCause(Accepted, finish, held...)
	})
}

func TestLimitsRefusePolls(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		wantRefusal := func(clientID string, want error) {
			t.Helper()
			if _, err := n.receive(t.Context(), pollOf(clientID, 1, 0)); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		n.publish("a")
		n.want(pollOf("first", 1, 0), "a")
		wantRefusal("second", queue.ErrTooManyConsumers)
		if all := n.Stats(); len(all) != 1 {
			t.Errorf("the refused worker stays: %+v", all)
		}

		n.polls = maxPolls
		wantRefusal("first", queue.ErrTooMany)
		n.polls = 0

		w := n.workers()[0]
		for i := range uint64(maxWorkers) {
			n.byNumber[100+i] = w
		}
		wantRefusal("second", queue.ErrTooMany)
		n.byNumber = map[uint64]*worker{w.origin.worker: w}

		for id := range maxUnanswered {
			w.jobs[message.ID(id)] = job{from: w.current}
		}
		wantRefusal("first", queue.ErrTooMany)
	}, func(o *queue.Options) { o.MaxChannelConsumers = 1 })
}

func TestEachMessageGoesToOneOfManyPolls(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		const workers, each = 20, 50
		counts := make(chan int, workers)
		for i := range workers {
			go func() {
				count := 0
				for {
					all, err := n.receive(t.Context(), pollOf([]string{"", "a", "b"}[i%3], 1+i%7, time.Second))
					if err != nil || len(all) == 0 {
						counts <- count
						return
					}
					for _, cause := range n.answer(finish, all...) {
						if cause == Accepted {
							count++
						}
					}
				}
			}()
		}
		for i := range each {
			n.publish(strings.Repeat(fmt.Sprint(i, " "), workers))
		}
		sum := 0
		for range workers {
			sum += <-counts
		}
		if sum != workers*each {
			t.Errorf("%d messages were finished", sum)
		}
	})
}
