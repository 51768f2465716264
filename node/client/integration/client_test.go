package integration

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/client"
)

func TestEveryKindOfPublish(t *testing.T) {
	address := startNode(t)
	p := newProducer(t, address)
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
	if got := strings.Join(consumeSorted(t, 9, address), ""); got != "123456789" {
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

// A message that a node refuses does no harm to those that were sent together with it.
func TestARefusedMessageFailsAlone(t *testing.T) {
	address := startNode(t, func(o *server.Options) { o.MaxMsgSize = 100 })
	p := newProducer(t, address)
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
	if got := consumeSorted(t, all-5, address); len(got) != all-5 || len(slices.Compact(got)) != all-5 {
		t.Errorf("got %d messages, want %d different ones", len(got), all-5)
	}
}

func TestInvalidPublishesAreRejected(t *testing.T) {
	p := newProducer(t, startNode(t))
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

func TestStopWaitsForAnswers(t *testing.T) {
	address := startNode(t)
	p := newProducer(t, address)
	for i := range 100 {
		if err := p.PublishAsync("t", fmt.Appendf(nil, "%02d", i), nil); err != nil {
			t.Fatal(err)
		}
	}
	p.Stop()
	if got := consumeSorted(t, 100, address); len(got) != 100 {
		t.Errorf("got %d messages, want 100", len(got))
	}
}

// A stock nsqlookupd has no /watch.
func TestStockLookups(t *testing.T) {
	address := startNode(t)
	host, port, _ := strings.Cut(address, ":")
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
	if err := p.Follow(client.Mesh{Lookups: []string{lookupd.URL}}); err != nil {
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

// A consumer that stops handles and answers the messages it has received, so nothing is delivered twice.
func TestStopWithoutRedeliveries(t *testing.T) {
	address := startNode(t)
	p := newProducer(t, address)
	const all = 3000
	bodies := make([][]byte, all)
	for i := range bodies {
		bodies[i] = fmt.Appendf(nil, "%04d", i)
	}
	if err := p.MultiPublish("t", bodies); err != nil {
		t.Fatal(err)
	}
	var seen [all]atomic.Int32
	var count atomic.Int32
	for count.Load() < all {
		c := newConsumer(t, nsq.HandlerFunc(func(m *nsq.Message) error {
			i, _ := strconv.Atoi(string(m.Body))
			if seen[i].Add(1) > 1 || m.Attempts > 1 {
				t.Errorf("message %d was redelivered", i)
			}
			count.Add(1)
			return nil
		}), 4)
		if err := c.ConnectToNSQD(address); err != nil {
			t.Fatal(err)
		}
		before := count.Load()
		testkit.Wait(t, "some messages", func() bool { return count.Load() >= min(all, before+200) })
		c.Stop()
		<-c.StopChan
	}
}
