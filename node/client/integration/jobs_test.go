package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/node/client"
)

func changePolicy(t *testing.T, address, settings string) {
	t.Helper()
	resp, err := http.Post("http://"+address+"/policy/change?pattern=t", "application/json", strings.NewReader(settings))
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatal(resp, err)
	}
	resp.Body.Close()
}

func TestDelayBeyondTheTTLFailsNoOtherPublish(t *testing.T) {
	node := servertest.Start(t)
	p := newProducer(t, node.TCP)
	changePolicy(t, node.HTTP, `{"durability":"disk"}`)
	if err := p.DeferredPublish("t", time.Hour, []byte("before the connection meets the TTL")); err != nil {
		t.Fatal(err)
	}
	changePolicy(t, node.HTTP, `{"message-ttl":"30m"}`)
	done := make(chan *nsq.ProducerTransaction, 20)
	for i := range cap(done) {
		delay := []time.Duration{time.Minute, time.Hour}[i%2]
		if err := p.DeferredPublishAsync("t", delay, []byte("x"), done, delay); err != nil {
			t.Fatal(err)
		}
	}
	for range cap(done) {
		if x := <-done; (x.Error != nil) != (x.Args[0] == time.Hour) || errors.Is(x.Error, client.ErrUnconfirmed) {
			t.Errorf("a delay of %v has ended with %v", x.Args[0], x.Error)
		}
	}
	if p.Repeated() != 0 {
		t.Errorf("%d messages may be duplicates", p.Repeated())
	}
}

func TestCancelsFollowTheirPublishes(t *testing.T) {
	node := servertest.Start(t)
	changePolicy(t, node.HTTP, `{"replace":"/id"}`)
	p := newProducer(t, node.TCP)
	var callers sync.WaitGroup
	for i := range 300 {
		callers.Go(func() {
			id := fmt.Sprintf("job %d\nNOP \"ü<", i)
			body, _ := json.Marshal(map[string]string{"id": id})
			if err := p.DeferredPublishAsync("t", time.Hour, body, nil); err != nil {
				t.Error(err)
			}
			if i%50 == 0 { // which ends the connection that all share
				if _, err := p.Cancel("plain", id); err == nil || !strings.Contains(err.Error(), "replace") {
					t.Errorf("a topic without replace has answered %v", err)
				}
			}
			for _, want := range []client.Cancellation{client.Cancelled, client.UnknownJob} {
				if got, err := p.Cancel("t", id); got != want {
					t.Errorf("job %d: got %q and %v, want %q", i, got, err, want)
				}
			}
		})
	}
	callers.Wait()
}
