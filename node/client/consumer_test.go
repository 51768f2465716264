package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func newConsumer(t testing.TB, h nsq.Handler, n int, change ...func(*nsq.Config)) *Consumer {
	t.Helper()
	config := nsq.NewConfig()
	config.MaxInFlight, config.DialTimeout = 100, time.Minute // for a busy machine
	for _, f := range change {
		f(config)
	}
	c, err := NewConsumer("t", "c", config)
	if err != nil {
		t.Fatal(err)
	}
	c.SetLogger(nil, nsq.LogLevelError)
	c.AddConcurrentHandlers(h, n)
	t.Cleanup(func() {
		c.Stop()
		<-c.StopChan
	})
	return c
}

func TestBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, "a:4150", "OK", func(x *scriptConn) {
			x.expect("RDY 5")
			for i, body := range []string{"good", "good", "bad", "bad", "good", "good"} {
				x.message(i, 1, body)
				switch i {
				case 0, 1:
					x.expect("FIN")
				case 5:
					x.expect("RDY 5")
					x.expect("FIN")
				default:
					x.expect("RDY 0")
					x.expect("RDY 1")
				}
			}
			x.line()
		})
		c := newConsumer(t, nsq.HandlerFunc(func(m *nsq.Message) error {
			if string(m.Body) == "bad" {
				return errors.New("bad")
			}
			return nil
		}), 1, func(c *nsq.Config) { c.MaxInFlight, c.BackoffMultiplier = 5, 30*time.Millisecond })
		c.SetDialer(dialScripts(s))
		if err := c.ConnectToNSQD(s.address); err != nil {
			t.Fatal(err)
		}
		id := func(n int) string { return fmt.Sprintf("%016d", n) }
		want := []string{
			"SUB t c", "RDY 5", "FIN " + id(0), "FIN " + id(1),
			"RDY 0", "REQ " + id(2) + " 90000", "RDY 1", "RDY 0", "REQ " + id(3) + " 90000", "RDY 1",
			"RDY 0", "FIN " + id(4), "RDY 1", "RDY 5", "FIN " + id(5),
		}
		testkit.Wait(t, "the last answer", func() bool { return len(s.got()) >= len(want) })
		if got := s.got(); !slices.Equal(got, want) {
			t.Errorf("got  %q\nwant %q", got, want)
		}
	})
}

// The node gets an answer for each message, however it is handled.
func TestAnswers(t *testing.T) {
	s := startScript(t, func(x *scriptConn) {
		x.expect("RDY")
		for i, body := range []string{"finish", "requeue", "later", "too often", "return"} {
			x.message(i, byte(1+i/3*5), body)
			x.expect("")
		}
		x.line()
	})
	var failed atomic.Int32
	h := failureCounter{&failed, func(m *nsq.Message) error {
		switch string(m.Body) {
		case "finish":
			m.Finish()
		case "requeue":
			m.RequeueWithoutBackoff(time.Second)
		case "later":
			m.DisableAutoResponse()
			time.AfterFunc(10*time.Millisecond, m.Finish)
		case "too often":
			t.Error("a message with too many attempts was handled")
		}
		return nil
	}}
	c := newConsumer(t, h, 1, func(c *nsq.Config) { c.MaxInFlight = 1; c.MaxAttempts = 5 })
	if err := c.ConnectToNSQD(s.address); err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, "all answers", func() bool { return len(s.got()) >= 7 })
	want := []string{"FIN 0", "REQ 1 1000", "FIN 2", "FIN 3", "FIN 4"}
	for i, line := range s.got()[2:] {
		if verb, rest, _ := strings.Cut(want[i], " "); !strings.HasPrefix(line, verb) || !strings.HasSuffix(line, rest) {
			t.Errorf("%s, want %s", line, want[i])
		}
	}
	if failed.Load() != 2 {
		t.Errorf("%d messages dropped, want 2", failed.Load())
	}
	if n := c.Stats(); n.MessagesReceived != 5 || n.MessagesFinished != 4 || n.MessagesRequeued != 1 {
		t.Errorf("got %+v, want 5 received, 4 finished and 1 requeued", n)
	}
}

type failureCounter struct {
	n *atomic.Int32
	nsq.HandlerFunc
}

func (f failureCounter) LogFailedMessage(*nsq.Message) { f.n.Add(1) }

func TestMessagesAreTouchedWhileAHandlerHasThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		touched := make(chan struct{})
		s := newScript(t, "a:4150", `{"max_rdy_count":2500,"msg_timeout":300}`, func(x *scriptConn) {
			x.expect("RDY")
			x.message(1, 1, "x")
			if x.line() == "TOUCH "+fmt.Sprintf("%016d", 1) && x.expect("TOUCH") {
				close(touched)
			}
			x.expect("FIN")
		})
		c := newConsumer(t, nsq.HandlerFunc(func(*nsq.Message) error { <-touched; return nil }), 1)
		c.SetDialer(dialScripts(s))
		if err := c.ConnectToNSQD(s.address); err != nil {
			t.Fatal(err)
		}
		testkit.Wait(t, "the answer", func() bool { return c.Stats().MessagesFinished == 1 })
	})
}

// ready returns the last RDY.
func (s *script) ready() (last string) {
	for _, line := range s.got() {
		if n, ok := strings.CutPrefix(line, "RDY "); ok {
			last = n
		}
	}
	return last
}

// deliverForever sends messages as RDY allows.
func deliverForever(x *scriptConn) {
	ready, inFlight, id := 0, 0, 0
	for line := x.line(); line != ""; line = x.line() {
		switch verb, rest, _ := strings.Cut(line, " "); verb {
		case "RDY":
			_, _ = fmt.Sscan(rest, &ready)
		case "FIN", "REQ":
			inFlight--
		case "CLS":
			ready = 0
			x.send(nsq.FrameTypeResponse, "CLOSE_WAIT")
		}
		for ; inFlight < ready; inFlight++ {
			id++
			x.message(id, 1, "x")
		}
	}
}

func TestReadyFollowsTheHandlers(t *testing.T) {
	s := startScript(t, deliverForever)
	var pause atomic.Int64
	c := newConsumer(t, nsq.HandlerFunc(func(*nsq.Message) error {
		time.Sleep(time.Duration(pause.Load()))
		return nil
	}), 2, func(c *nsq.Config) { c.MaxInFlight = 1000 })
	if err := c.ConnectToNSQD(s.address); err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, "RDY to reach MaxInFlight", func() bool { return s.ready() == "1000" })
	pause.Store(int64(20 * time.Millisecond)) // 100 a second
	testkit.Wait(t, "RDY to fall to the handlers' rate", func() bool {
		var n int
		_, _ = fmt.Sscan(s.ready(), &n)
		return n <= 200
	})
	pause.Store(0)
}

// A program that gathers messages gets as many as are allowed, though it answers none.
func TestReadyGrowsForBatchingHandlers(t *testing.T) {
	s := startScript(t, deliverForever)
	var mu sync.Mutex
	var kept []*nsq.Message
	enough := false
	c := newConsumer(t, nsq.HandlerFunc(func(m *nsq.Message) error {
		mu.Lock()
		defer mu.Unlock()
		if !enough {
			m.DisableAutoResponse()
			kept = append(kept, m)
		}
		return nil
	}), 1, func(c *nsq.Config) { c.MaxInFlight = 500 })
	if err := c.ConnectToNSQD(s.address); err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, "500 messages", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(kept) == 500
	})
	mu.Lock()
	defer mu.Unlock()
	enough = true
	for _, m := range kept {
		m.Finish()
	}
}

func TestHeartbeatsAreAnsweredWhileHandlersAreBusy(t *testing.T) {
	answered := make(chan bool, 1)
	s := startScript(t, func(x *scriptConn) {
		x.expect("RDY")
		for i := range 5 {
			x.message(i, 1, "x")
		}
		x.send(nsq.FrameTypeResponse, "_heartbeat_")
		answered <- x.expect("NOP")
	})
	hold := make(chan struct{})
	c := newConsumer(t, nsq.HandlerFunc(func(*nsq.Message) error { <-hold; return nil }), 1)
	if err := c.ConnectToNSQD(s.address); err != nil {
		t.Fatal(err)
	}
	if !<-answered {
		t.Error("the heartbeat got no NOP")
	}
	close(hold)
}
