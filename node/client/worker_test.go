package client

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

func (m *fakeMesh) worker() Worker {
	return Worker{Topic: "t", Channel: "c", Nodes: m.addresses(), Setup: func(c *Consumer) {
		c.SetLogger(nil, nsq.LogLevelError)
		c.SetDialer(m.dial)
		c.SetLookupdHttpClient(m.web)
	}}
}

func endsAfter(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func jobOf(d time.Duration) func(context.Context, *nsq.Message) error {
	return func(ctx context.Context, _ *nsq.Message) error {
		sleep.For(ctx, d)
		return ctx.Err()
	}
}

func TestAWorkerWaitsForItsRunningJobs(t *testing.T) {
	const long = 5 * fakeMsgTimeout
	deaf := func(context.Context, *nsq.Message) error { time.Sleep(long); return nil }
	quits := func(ctx context.Context, _ *nsq.Message) error { <-ctx.Done(); return nil }
	insists := func(ctx context.Context, m *nsq.Message) error { <-ctx.Done(); m.Finish(); return nil }
	for name, x := range map[string]struct {
		handle             func(context.Context, *nsq.Message) error
		timeout, took      time.Duration
		finished, returned int
	}{
		"short":       {jobOf(2 * time.Second), 0, 2 * time.Second, 3, 2},
		"long":        {jobOf(long), math.MaxInt64, long, 3, 2},
		"interrupted": {jobOf(long), 0, 26 * time.Second, 0, 5},
		"left undone": {quits, 0, 26 * time.Second, 0, 5},
		"finished":    {insists, 0, 26 * time.Second, 3, 2},
		"abandoned":   {deaf, time.Second, 7 * time.Second, 0, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := startFakeMesh(t, 1)
			n, w, begin := m.nodes[0], m.worker(), time.Now()
			n.fill(10)
			w.StopTimeout, w.Config = x.timeout, nsq.NewConfig()
			w.Config.MaxInFlight = 5
			err := w.Run(endsAfter(t, time.Second), 3, x.handle)
			if took := time.Since(begin); took != x.took || (err != nil) != (name == "abandoned") {
				t.Errorf("%s: got %v after %v, want the end after %v", name, err, took, x.took)
			}
			if returned := n.countRequeues("0 unhandled"); returned != x.returned || n.countFinished() != x.finished {
				t.Errorf("%s: %d are finished and %d returned", name, n.countFinished(), returned)
			}
		})
	}
}

func TestOneNodeKeepsAllHandlersOfAWorkerBusy(t *testing.T) {
	for _, discovers := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := startFakeMesh(t, 5)
			n, w := m.nodes[3], m.worker()
			if discovers {
				w.Nodes, w.Lookups = nil, []string{"lookup:4161"}
			}
			n.fill(100)
			n.set(gone)
			time.AfterFunc(time.Second, func() { n.set(up) })
			if err := w.Run(endsAfter(t, 30*time.Second), 20, jobOf(10*time.Second)); err != nil {
				t.Fatal(err)
			}
			if synctest.Wait(); n.countFinished() != 60 {
				t.Errorf("lookups %t: %d are finished, want three for each handler", discovers, n.countFinished())
			}
		})
	}
}

func TestAPanicFailsItsJobAndAWorkerDropsNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 1)
		n := m.nodes[0]
		n.policy = "retry-delay"
		n.fill(1)
		err := m.worker().Run(endsAfter(t, time.Second), 1, func(_ context.Context, m *nsq.Message) error {
			if m.Attempts <= 8 {
				panic("no paper")
			}
			return nil
		})
		if failed := n.countRequeues("0 error panic: no paper"); err != nil || failed != 8 || n.countFinished() != 1 {
			t.Errorf("got %v, %d failures and %d finished, want nil, 8 and 1", err, failed, n.countFinished())
		}
	})
}

func TestAWorkerThatCannotWorkSaysWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 1)
		m.nodes[0].set(gone)
		refusing := newScript(t, "a:4150", usualIdentity, func(x *scriptConn) {
			x.expect("RDY")
			x.send(nsq.FrameTypeError, "E_UNAUTHORIZED")
		})
		for want, change := range map[string]func(*Worker){
			"a:4150: connection refused": func(*Worker) {},
			"Nodes or Lookups":           func(w *Worker) { w.Nodes = nil },
			"bad lookup":                 func(w *Worker) { w.Nodes, w.Lookups = nil, []string{"://"} },
			"invalid channel":            func(w *Worker) { w.Channel = "" },
			"negative":                   func(w *Worker) { w.StopTimeout = -1 },
			"E_UNAUTHORIZED": func(w *Worker) {
				w.Setup = func(c *Consumer) { c.SetLogger(nil, nsq.LogLevelError); c.SetDialer(dialScripts(refusing)) }
			},
		} {
			w := m.worker()
			change(&w)
			if err := w.Run(endsAfter(t, time.Minute), 1, jobOf(0)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	})
}

func TestAnOutageDoesNotUseUpAWorkersOwnAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 1)
		n, w := m.nodes[0], m.worker()
		n.fill(1000)
		w.Config = nsq.NewConfig()
		w.Config.MaxAttempts = 1
		var tries atomic.Int64
		err := w.Run(endsAfter(t, time.Minute), 1, func(context.Context, *nsq.Message) error { tries.Add(1); return errors.New("down") })
		if err != nil || tries.Load() > 2*failuresOfOutage {
			t.Errorf("got %v, and %d jobs have used their only attempt", err, tries.Load())
		}
	})
}

func TestAJobFailsAfterAnHourOrTheMaximumOfItsNode(t *testing.T) {
	for maximum, want := range map[time.Duration]time.Duration{0: time.Hour, 15 * time.Minute: time.Hour, 2 * time.Hour: 2 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			m := startFakeMesh(t, 1)
			n := m.nodes[0]
			n.policy, n.maxMsgTimeout = "retry-delay", maximum
			n.fill(1)
			var took time.Duration
			err := m.worker().Run(endsAfter(t, want+time.Minute), 1, func(ctx context.Context, m *nsq.Message) error {
				if began := time.Now(); m.Attempts == 1 {
					<-ctx.Done()
					took = time.Since(began)
				}
				return nil
			})
			failed := n.countRequeues("0 error the job ran longer than its time limit of " + want.String() + ": context deadline exceeded")
			if err != nil || took != want || failed != 1 {
				t.Errorf("maximum %v: got %v and %d failures after %v, want one failure after %v", maximum, err, failed, took, want)
			}
		})
	}
}
