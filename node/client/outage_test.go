package client

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

// startBacklog returns a node with a retry policy and some messages, which a consumer passes to h.
func startBacklog(t *testing.T, count int, h nsq.HandlerFunc, change ...func(*nsq.Config)) *fakeNode {
	return startBacklogUnder(t, bothSettings, count, h, change...)
}

func startBacklogUnder(
	t *testing.T, policy string, count int, h nsq.HandlerFunc, change ...func(*nsq.Config),
) *fakeNode {
	m := startFakeMesh(t, 1)
	n := m.nodes[0]
	n.policy = policy
	n.fill(count)
	m.consume(t, func(m *nsq.Message) error { time.Sleep(time.Millisecond); return h(m) }, 1, change...)
	return n
}

func TestAnOutageDoesNotUseUpABacklog(t *testing.T) {
	for name, fail := range map[string]nsq.HandlerFunc{
		"error":   func(*nsq.Message) error { return errors.New("down") },
		"requeue": func(m *nsq.Message) error { m.Requeue(0); return nil },
		"filter": func(m *nsq.Message) error {
			if m.ID[nsq.MsgIDLength-1]%2 == 0 {
				Skip(m)
				return nil
			}
			return errors.New("down")
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var isBack atomic.Bool
			n := startBacklog(t, 200, func(m *nsq.Message) error {
				if isBack.Load() {
					return nil
				}
				return fail(m)
			}, maxInFlight(10))
			time.Sleep(time.Minute)
			const most = 200 + 30 // each first attempt, and a retry every two seconds
			if failed := read(n, func() int { return len(n.requeues) }); failed > most {
				t.Errorf("%s: %d attempts have failed", name, failed)
			}
			isBack.Store(true)
			if !within(5*time.Second, func() bool { return n.countFinished() == 200 }) {
				t.Errorf("%s: %d are finished, want full speed after the first success", name, n.countFinished())
			}
		})
	}
}

func TestWithoutBackoffAnOutageKeepsTheRequeueDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startBacklog(t, 100, func(*nsq.Message) error { return errors.New("down") },
			func(c *nsq.Config) { c.MaxBackoffDuration = 0 })
		time.Sleep(200 * time.Millisecond)
		if soon, late := n.countRequeues("0 error down"), n.countRequeues("90000 error down"); soon != 19 || late != 81 {
			t.Errorf("got %d requeues without a delay and %d with one, want 19 and 81", soon, late)
		}
	})
}

func TestScatteredBadMessagesSlowNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startBacklog(t, 300, func(m *nsq.Message) error {
			if m.ID[nsq.MsgIDLength-1] == '0' && m.Attempts < 4 {
				return errors.New("bad")
			}
			return nil
		})
		if !within(time.Second, func() bool { return n.countFinished() == 300 }) {
			t.Errorf("%d of 300 are finished", n.countFinished())
		}
	})
}

func TestRetriesOfABadBatchDoNotLengthenThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startBacklog(t, failuresOfOutage, func(m *nsq.Message) error {
			if string(m.Body) != "good" && m.Attempts < 50 {
				return errors.New("bad")
			}
			return nil
		})
		time.Sleep(time.Minute)
		n.do(func() { n.put("good") })
		if !within(time.Minute, func() bool { return n.countFinished() > 0 }) {
			t.Error("the good message still waits")
		}
	})
}

func TestARunOfBadMessagesHoldsUpGoodOnesBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		n := startBacklog(t, 200, func(*nsq.Message) error {
			if calls.Add(1) <= 100 {
				return errors.New("bad")
			}
			return nil
		})
		if !within(12*time.Second, func() bool { return n.countFinished() >= 100 }) {
			t.Errorf("%d of 100 good messages are finished", n.countFinished())
		}
	})
}

func TestAnOutageSparesMessagesWithOneAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startBacklogUnder(t, "max-attempts never", 200, func(*nsq.Message) error { return errors.New("down") },
			maxInFlight(1))
		time.Sleep(time.Minute)
		if failed := read(n, func() int { return len(n.requeues) }); failed > failuresOfOutage+5 {
			t.Errorf("%d attempts have failed", failed)
		}
	})
}
