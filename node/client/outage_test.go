package client

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

// startBacklog returns a node with a retry policy and some messages, which a consumer passes to h.
func startBacklog(t *testing.T, count int, h nsq.HandlerFunc, change ...func(*nsq.Config)) *fakeNode {
	m := startFakeMesh(t, 1)
	n := m.nodes[0]
	n.policy = bothSettings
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
			returned := n.countRequeues("0 unhandled")
			if failed := read(n, func() int { return len(n.requeues) }) - returned; failed > most {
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

func TestAServiceThatTurnsAllAwayGetsFewMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		var isBack atomic.Bool
		m := startFakeMesh(t, 1)
		n := m.nodes[0]
		n.fill(500)
		m.consume(t, func(*nsq.Message) error {
			if time.Sleep(time.Millisecond); isBack.Load() {
				return nil
			}
			calls.Add(1)
			return Outage(Postpone(time.Second))
		}, 1, maxInFlight(10), func(c *nsq.Config) { c.MaxAttempts = 0 })
		time.Sleep(time.Minute)
		const most = failuresOfOutage + 10 + 30 // and those that were prefetched, and one every two seconds
		if got := calls.Load(); got < failuresOfOutage || got > most || n.countRequeues("1000") != int(got) {
			t.Errorf("got %d calls and %d postponements", got, n.countRequeues("1000"))
		}
		isBack.Store(true)
		if !within(5*time.Second, func() bool { return n.countFinished() == 500 }) {
			t.Errorf("%d are finished, want full speed after the first success", n.countFinished())
		}
	})
}

func TestAnOutageThatPostponesOneMessage(t *testing.T) {
	for _, c := range []struct {
		name        string
		node        serverInfo
		maxAttempts uint16
		policy      []string
		delay       time.Duration
		backsOff    bool
	}{
		{"a node that postpones", serverInfo{RequeueVerdicts: true}, 5, []string{"max-attempts"}, time.Second, false},
		{"stock without a limit", serverInfo{}, 0, nil, time.Second, false},
		{"stock with a limit", serverInfo{}, 5, nil, 90 * time.Second, true},
		{"an older node with a limit", serverInfo{RequeueErrors: true}, 0, []string{"max-attempts"}, 90 * time.Second, true},
	} {
		config := nsq.NewConfig()
		config.MaxAttempts = c.maxAttempts
		consumer, _ := NewConsumer("t", "c", config)
		consumer.SetLogger(nil, nsq.LogLevelError)
		s := &subscription{consumer: consumer, conn: &conn{server: c.node}}
		s.setRetries(c.policy)
		delay := s.beforeRequeue(&nsq.Message{Attempts: 1}, defaultDelay, true, Outage(Postpone(time.Second)))
		if backsOff := consumer.backingOff.Load(); delay != c.delay || backsOff != c.backsOff {
			t.Errorf("%s: the delay is %v, backing off is %t", c.name, delay, backsOff)
		}
	}
}

// countLines returns a logger that counts the lines with some text.
func countLines(text string, count *atomic.Int64) Logger {
	return loggerFunc(func(line string) {
		if strings.Contains(line, text) {
			count.Add(1)
		}
	})
}

type loggerFunc func(line string)

func (f loggerFunc) Output(_ int, line string) error {
	f(line)
	return nil
}

func TestEachAssumedOutageIsExplainedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isDown atomic.Bool
		var explained atomic.Int64
		m := startFakeMesh(t, 1)
		m.nodes[0].policy = bothSettings
		m.consume(t, func(*nsq.Message) error {
			if time.Sleep(time.Millisecond); isDown.Load() {
				return errors.New("down")
			}
			return nil
		}, 10).SetLogger(countLines("a policy that retries for an hour", &explained), nsq.LogLevelWarning)
		for range 2 {
			isDown.Store(true)
			m.nodes[0].fill(100)
			time.Sleep(time.Minute)
			isDown.Store(false)
			time.Sleep(time.Minute)
		}
		if n := explained.Load(); n != 2 {
			t.Errorf("two outages are explained %d times", n)
		}
	})
}

func TestUnderRetryDelayAloneLogFailedMessageKeepsTheLimit(t *testing.T) {
	for _, logsFailed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var calls, warnings atomic.Int64
			m := startFakeMesh(t, 1)
			m.nodes[0].policy = "retry-delay"
			m.nodes[0].fill(1)
			handle := nsq.HandlerFunc(func(*nsq.Message) error {
				if calls.Add(1) < 9 {
					return errors.New("not yet")
				}
				return nil
			})
			handler, wantCalls, wantWarnings := nsq.Handler(handle), int64(9), int64(1)
			if logsFailed {
				handler, wantCalls, wantWarnings = failureLogger{handle}, 5, 0
			}
			c := newConsumer(t, handler, 1)
			c.SetDialer(m.dial)
			c.SetLogger(countLines("KeepOptions", &warnings), nsq.LogLevelWarning)
			if err := c.ConnectToNSQDs(m.addresses()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if calls.Load() != wantCalls || warnings.Load() != wantWarnings {
				t.Errorf("LogFailedMessage %t: got %d calls and %d warnings", logsFailed, calls.Load(), warnings.Load())
			}
		})
	}
}
