package integration

import (
	"encoding/json"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/client"
)

func TestVerdictsReachTheOwnerThroughTheRelay(t *testing.T) {
	const postponements = 8 // more than the client's limit of attempts
	nodes := servertest.StartMesh(t, 2)
	var calls atomic.Int32
	consumer := newConsumer(t, nsq.HandlerFunc(func(*nsq.Message) error {
		if calls.Add(1) <= postponements {
			return client.Postpone(time.Millisecond)
		}
		return client.Reject(errors.New("no such account"))
	}), 1)
	published := newProducer(t, nodes[0].TCP).Publish("t", []byte("x"))
	if err := errors.Join(published, consumer.ConnectToNSQD(nodes[1].TCP)); err != nil {
		t.Fatal(err)
	}
	var got api.Channel
	testkit.Wait(t, "a dead letter", func() bool {
		resp, err := http.Get("http://" + nodes[0].HTTP + "/stats?format=json&topic=t&channel=c")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var stats struct{ Topics []api.Topic }
		if json.NewDecoder(resp.Body).Decode(&stats) == nil && len(stats.Topics) == 1 {
			got = stats.Topics[0].Channels[0]
		}
		return got.Lost.DeadLettered == 1
	})
	if got.PostponeCount != postponements || got.RequeueCount != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestAWordAfterREQNeedsNoIdentify(t *testing.T) {
	node := servertest.Start(t)
	if err := newProducer(t, node.TCP).Publish("t", []byte("x")); err != nil {
		t.Fatal(err)
	}
	c := testkit.Dial(t, node.TCP)
	c.Send("SUB t c\nRDY 1\n")
	c.Answer()
	for _, step := range []struct {
		attempts uint16
		word     string
	}{{1, "postpone"}, {1, "unknown"}, {2, "postpone"}} {
		m := c.Message()
		if m.Attempts != step.attempts {
			t.Errorf("got attempt %d, want %d", m.Attempts, step.attempts)
		}
		c.Send("REQ " + m.ID + " 0 " + step.word + "\n")
	}
}

func TestANodeReportsTheRetryPolicy(t *testing.T) {
	node := servertest.Start(t)
	p, c := newProducer(t, node.TCP), testkit.Dial(t, node.TCP)
	identify, _ := nsq.Identify(map[string]any{"report_retries": true})
	identify.WriteTo(c.Out)
	c.Answer()
	c.Send("SUB t c\nRDY 10\n")
	c.Answer()
	for _, x := range []struct{ settings, want string }{
		{`{"max-attempts":"5","retry-delay":"15m..2h"}`, "_retries_ max-attempts retry-delay outlasts=4"},
		{`{"max-attempts":"3"}`, "_retries_ max-attempts retry-delay"},
		{`{"max-attempts":"1"}`, "_retries_ max-attempts retry-delay never"},
	} {
		changePolicy(t, node.HTTP, x.settings)
		if err := p.Publish("t", []byte("x")); err != nil {
			t.Fatal(err)
		}
		if got := c.Answer(); got != x.want {
			t.Errorf("after %s: got %q, want %q", x.settings, got, x.want)
		}
	}
}
