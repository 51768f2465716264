package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/node/nsqd"
)

func newProducer(t testing.TB, addresses ...string) *Producer {
	t.Helper()
	p, err := NewProducer(strings.Join(addresses, ","), nsq.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	p.SetLogger(nil, nsq.LogLevelError)
	t.Cleanup(p.Stop)
	return p
}

// consumeSorted consumes n messages of topic t and returns them sorted by body.
func consumeSorted(t testing.TB, n int, addresses ...string) []string {
	t.Helper()
	var mu sync.Mutex
	var got []string
	c := newConsumer(t, nsq.HandlerFunc(func(m *nsq.Message) error {
		mu.Lock()
		defer mu.Unlock()
		got = append(got, string(m.Body))
		return nil
	}), 1)
	if err := c.ConnectToNSQDs(addresses); err != nil {
		t.Fatal(err)
	}
	waitFor(t, fmt.Sprint(n, " messages"), func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(got) >= n
	})
	c.Stop()
	<-c.StopChan
	slices.Sort(got)
	return got
}

func TestEveryKindOfPublish(t *testing.T) {
	n := startNode(t)
	p := newProducer(t, n.address)
	done := make(chan *nsq.ProducerTransaction, 3)
	err := errors.Join(
		p.Ping(),
		p.Publish("t", []byte("1")),
		p.MultiPublish("t", [][]byte{[]byte("2"), []byte("3")}),
		p.DeferredPublish("t", time.Millisecond, []byte("4")),
		p.PublishAsync("t", []byte("5"), done, "five", 5),
		p.MultiPublishAsync("t", [][]byte{[]byte("6"), []byte("7")}, done),
		p.DeferredPublishAsync("t", time.Millisecond, []byte("8"), done),
		p.PublishAsync("t", []byte("9"), nil),
	)
	if err != nil {
		t.Fatal(err)
	}
	if x := <-done; x.Error != nil || len(x.Args) != 2 || x.Args[0] != "five" {
		t.Errorf("got %+v, want no error and the arguments five, 5", x)
	}
	for range 2 {
		if x := <-done; x.Error != nil {
			t.Error(x.Error)
		}
	}
	if got := strings.Join(consumeSorted(t, 9, n.address), ""); got != "123456789" {
		t.Errorf("got %s, want 123456789", got)
	}
	p.Stop()
	if err := p.Publish("t", []byte("x")); err != nsq.ErrStopped {
		t.Errorf("after Stop got %v, want ErrStopped", err)
	}
	if err := p.Ping(); err != nsq.ErrStopped {
		t.Errorf("after Stop got %v, want ErrStopped", err)
	}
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
	if string(c.b) != want || !slices.Equal(c.sizes, []int{3, 1, 1, 1, 1, 1, 1, 1}) {
		t.Errorf("%v\n%q, want\n%q", c.sizes, c.b, want)
	}
}

// A message that a node refuses does no harm to those that were sent together with it.
func TestARefusedMessageFailsAlone(t *testing.T) {
	n := startNode(t, func(o *nsqd.Options) { o.MaxMsgSize = 100 })
	p := newProducer(t, n.address)
	const all = 500
	done := make(chan *nsq.ProducerTransaction, all)
	for i := range all {
		body := fmt.Appendf(nil, "%03d", i)
		if i%100 == 50 {
			body = make([]byte, 101)
		}
		if err := p.PublishAsync("t", body, done, i); err != nil {
			t.Fatal(err)
		}
	}
	for range all {
		x := <-done
		if i := x.Args[0].(int); (x.Error != nil) != (i%100 == 50) {
			t.Errorf("message %d: %v", i, x.Error)
		} else if _, ok := x.Error.(nsq.ErrProtocol); x.Error != nil && !ok {
			t.Errorf("message %d: %v is no nsq.ErrProtocol", i, x.Error)
		}
	}
	if got := consumeSorted(t, all-5, n.address); len(got) != all-5 || len(slices.Compact(got)) != all-5 {
		t.Errorf("got %d messages, want %d different ones", len(got), all-5)
	}
}

func TestInvalidPublishesAreRejected(t *testing.T) {
	p := newProducer(t, startNode(t).address)
	for want, err := range map[string]error{
		`E_BAD_TOPIC PUB topic name "a\nPUB b" is not valid`: p.Publish("a\nPUB b", []byte("x")),
		"E_BAD_MESSAGE PUB invalid message body size 0":      p.Publish("t", nil),
		"E_BAD_MESSAGE MPUB invalid message(1) body size 0":  p.MultiPublish("t", [][]byte{[]byte("x"), nil}),
		"E_BAD_BODY MPUB invalid message count 0":            p.MultiPublish("t", nil),
		"E_INVALID DPUB could not parse timeout -1000":       p.DeferredPublish("t", -time.Second, []byte("x")),
	} {
		if e, ok := err.(nsq.ErrProtocol); !ok || e.Reason != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// acceptAll answers every publish with OK until the connection ends.
func acceptAll(x *scriptConn) {
	for x.expect("") {
		if x.body() != "" {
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
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			bad, good := startScript(t, c.first), startScript(t, acceptAll)
			p := newProducer(t, bad.address(), good.address())
			p.SetTimeout(time.Second)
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

			lone := newProducer(t, bad.address())
			lone.SetTimeout(time.Second)
			if err := lone.Publish("t", []byte("x")); err == nil || errors.Is(err, ErrUnconfirmed) != c.unconfirmed {
				t.Errorf("without another node: %v", err)
			}
		})
	}
	nobody := newProducer(t, "127.0.0.1:1", "127.0.0.1:2")
	if err := nobody.Publish("t", []byte("x")); err == nil || errors.Is(err, ErrUnconfirmed) {
		t.Errorf("nobody there: %v", err)
	}
}

func TestProducerReconnects(t *testing.T) {
	s := startScript(t, func(x *scriptConn) { x.expect("PUB"); x.body(); x.ok() }, acceptAll)
	p := newProducer(t, s.address())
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
	p := newProducer(t, silent.address())
	p.SetTimeout(time.Minute)
	ctx, cancel := context.WithCancel(context.Background())
	failed := make(chan error)
	go func() { failed <- p.WithContext(ctx).Publish("t", []byte("x")) }()
	waitFor(t, "the publish", func() bool { return len(silent.got()) > 0 })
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

func TestStopWaitsForAnswers(t *testing.T) {
	n := startNode(t)
	p := newProducer(t, n.address)
	for i := range 100 {
		if err := p.PublishAsync("t", fmt.Appendf(nil, "%02d", i), nil); err != nil {
			t.Fatal(err)
		}
	}
	p.Stop()
	if got := consumeSorted(t, 100, n.address); len(got) != 100 {
		t.Errorf("got %d messages, want 100", len(got))
	}
}

// A stock nsqlookupd has no /watch.
func TestStockLookups(t *testing.T) {
	n := startNode(t)
	host, port, _ := strings.Cut(n.address, ":")
	lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch req.URL.Path {
		case "/nodes", "/lookup":
			fmt.Fprintf(w, `{"channels":[],"producers":[{"broadcast_address":%q,"tcp_port":%s}]}`, host, port)
		default:
			http.Error(w, `{"message":"NOT_FOUND"}`, http.StatusNotFound)
		}
	}))
	defer lookupd.Close()
	p := newProducer(t)
	if err := p.Follow(Mesh{Lookups: []string{lookupd.URL}}); err != nil {
		t.Fatal(err)
	}
	if err := p.Publish("t", []byte("x")); err != nil {
		t.Fatal(err)
	}
	got := make(chan string, 1)
	c := newConsumer(t, nsq.HandlerFunc(func(m *nsq.Message) error { got <- string(m.Body); return nil }), 1)
	if err := c.ConnectToNSQLookupd(lookupd.URL); err != nil {
		t.Fatal(err)
	}
	if n := c.Stats().Connections; n != 1 {
		t.Errorf("got %d connections, want 1", n)
	}
	<-got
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
	p := newProducer(t, s.address())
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
