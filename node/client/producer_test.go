package client

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func newProducer(t testing.TB, addresses ...string) *Producer {
	t.Helper()
	config := nsq.NewConfig()
	config.DialTimeout = time.Minute // for a busy machine
	p, err := NewProducer(strings.Join(addresses, ","), config)
	if err != nil {
		t.Fatal(err)
	}
	p.SetLogger(nil, nsq.LogLevelError)
	p.SetTimeout(time.Minute)
	t.Cleanup(p.Stop)
	return p
}

func TestSingleMessagesOfATopicBecomeOneCommand(t *testing.T) {
	var c commands
	for _, m := range []*publish{
		{topic: "a", body: []byte("1")}, {topic: "a", body: []byte("22")}, {topic: "a", body: []byte("3")},
		{topic: "b", body: []byte("4")},
		{topic: "a", body: []byte("5")}, {topic: "a", body: []byte("6"), alone: true}, {topic: "a", body: []byte("7")},
		{topic: "a", command: dpub, body: []byte("8"), delay: time.Second}, {topic: "a", body: []byte("9")},
		{topic: "a", command: mpub, bodies: [][]byte{[]byte("x"), []byte("y")}},
	} {
		c.add(m)
	}
	want := "MPUB a\n\x00\x00\x00\x14\x00\x00\x00\x03\x00\x00\x00\x011\x00\x00\x00\x0222\x00\x00\x00\x013" +
		"PUB b\n\x00\x00\x00\x014" + "PUB a\n\x00\x00\x00\x015" + "PUB a\n\x00\x00\x00\x016" + "PUB a\n\x00\x00\x00\x017" +
		"DPUB a 1000\n\x00\x00\x00\x018" + "PUB a\n\x00\x00\x00\x019" + "MPUB a\n\x00\x00\x00\x0e\x00\x00\x00\x02\x00\x00\x00\x01x\x00\x00\x00\x01y"
	if string(c.b) != want || !slices.Equal(c.counts, []int{3, 1, 1, 1, 1, 1, 1, 1}) {
		t.Errorf("%v\n%q, want\n%q", c.counts, c.b, want)
	}
}

// acceptAll answers every publish with OK until the connection ends.
func acceptAll(x *scriptConn) {
	for line := x.line(); line != ""; line = x.line() {
		if line != "NOP" && x.body() != "" {
			x.ok()
		}
	}
}

func TestFailover(t *testing.T) {
	for name, c := range map[string]struct {
		first       func(*scriptConn)
		unconfirmed bool
	}{
		"hangs up before the answer": {func(x *scriptConn) { x.expect("PUB"); x.body() }, true},
		"is silent":                  {func(x *scriptConn) { x.expect("PUB"); _, _ = io.Copy(io.Discard, x.in) }, true},
		"has a full disk": {func(x *scriptConn) {
			x.expect("PUB")
			x.body()
			x.send(nsq.FrameTypeError, "E_PUB_FAILED PUB failed no space left on device")
		}, true},
		"is draining": {func(x *scriptConn) {
			x.expect("PUB")
			x.body()
			x.send(nsq.FrameTypeError, "E_PUB_FAILED PUB failed draining")
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bad, good := newScript(t, "bad:4150", usualIdentity, c.first), newScript(t, "good:4150", usualIdentity, acceptAll)
				p := newProducer(t, bad.address, good.address)
				p.SetDialer(dialScripts(bad, good))
				for range 3 {
					if err := p.Publish("t", []byte("x")); err != nil {
						t.Fatal(err)
					}
				}
				if got := good.got(); !slices.Equal(got, []string{"PUB t", "PUB t", "PUB t"}) {
					t.Errorf("the other node got %q, want three PUBs", got)
				}
				if n := p.Repeated(); (n == 1) != c.unconfirmed {
					t.Errorf("%d messages repeated", n)
				}

				lone := newProducer(t, bad.address)
				lone.SetDialer(dialScripts(bad))
				if err := lone.Publish("t", []byte("x")); err == nil || errors.Is(err, ErrUnconfirmed) != c.unconfirmed {
					t.Errorf("without another node: %v", err)
				}
			})
		})
	}
	nobody := newProducer(t, "a:4150", "b:4150")
	nobody.SetDialer(dialScripts())
	if err := nobody.Publish("t", []byte("x")); err == nil || errors.Is(err, ErrUnconfirmed) {
		t.Errorf("nobody there: %v", err)
	}
}

func TestProducerReconnects(t *testing.T) {
	s := startScript(t, func(x *scriptConn) { x.expect("PUB"); x.body(); x.ok() }, acceptAll)
	p := newProducer(t, s.address)
	for range 2 {
		if err := p.Publish("t", []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPublishWithContext(t *testing.T) {
	over := make(chan struct{})
	defer close(over)
	silent := startScript(t, func(x *scriptConn) { x.line(); <-over })
	p := newProducer(t, silent.address)
	p.SetTimeout(time.Minute)
	ctx, cancel := context.WithCancel(context.Background())
	failed := make(chan error)
	go func() { failed <- p.WithContext(ctx).Publish("t", []byte("x")) }()
	testkit.Wait(t, "the publish", func() bool { return len(silent.got()) > 0 })
	cancel()
	select {
	case err := <-failed:
		if !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("the publish does not end with its context")
	}
	if err := p.WithContext(ctx).Publish("t", []byte("x")); !errors.Is(err, context.Canceled) || errors.Is(err, ErrUnconfirmed) {
		t.Errorf("after the cancel got %v, want Canceled without ErrUnconfirmed", err)
	}
}

func TestPublishDoesNotAllocate(t *testing.T) {
	body := make([]byte, 200)
	s := startScript(t, func(x *scriptConn) { // without allocations of its own
		ok := []byte("\x00\x00\x00\x06\x00\x00\x00\x00OK")
		command := make([]byte, len("PUB t\n")+4+len(body))
		for {
			if _, err := io.ReadFull(x.in, command); err != nil {
				return
			}
			_, _ = x.Write(ok)
		}
	})
	p := newProducer(t, s.address)
	publish := func() {
		if err := p.Publish("t", body); err != nil {
			t.Fatal(err)
		}
	}
	publish()
	if n := testing.AllocsPerRun(1000, publish); n > 0 {
		t.Errorf("got %v allocations, want 0", n)
	}
}
