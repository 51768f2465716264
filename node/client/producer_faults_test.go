package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

// copies returns how often the nodes have stored a body.
func (m *fakeMesh) copies(body string) (count int) {
	for _, n := range m.nodes {
		count += read(n, func() int { return len(n.stored) - len(without(slices.Clone(n.stored), body)) })
	}
	return count
}

// Many callers publish while nodes are slow, hung or gone. A hung node costs each one timeout, and errors say whether a node may have
// the message.
func TestPublishesFailOverInBoundedTime(t *testing.T) {
	eachSeed(t, func(t *testing.T, r *rand.Rand) {
		m := startFakeMesh(t, 1+r.IntN(4))
		p := m.producer(t)
		if r.IntN(2) == 0 {
			p.UseAllNodes()
		}
		var results sync.Map
		for phase := range 5 {
			limit, works, story := 3*time.Second, false, "" // a slow node takes a second for the handshake and the publish
			for _, n := range m.nodes {
				h := oneOf(r, up, up, slow, hung, hung, gone)
				n.set(h)
				if works, story = works || h == up || h == slow, story+string(h)+" "; h == hung {
					limit += DefaultTimeout + readGrace
				}
			}
			var callers sync.WaitGroup
			for i := range 20 {
				body, async, delay := fmt.Sprint(phase, "-", i), r.IntN(2) == 0, oneOf(r, 0, time.Duration(r.IntN(20_000))*time.Millisecond)
				callers.Go(func() {
					time.Sleep(delay)
					begin := time.Now()
					err := publishAndWait(p, body, async)
					results.Store(body, err)
					if took := time.Since(begin); took > limit || works != (err == nil) {
						t.Errorf("nodes %s: publish %s took %v, at most %v, and returned %v", story, body, took, limit, err)
					}
				})
			}
			callers.Wait()
			time.Sleep(oneOf(r, time.Second, time.Minute))
		}
		for _, n := range m.nodes {
			n.set(up)
		}
		time.Sleep(time.Minute)
		duplicates := 0
		for body, result := range results.Range {
			err, _ := result.(error)
			n := m.copies(body.(string))
			if duplicates += max(n-1, 0); (err == nil && n == 0) || (err != nil && n > 0 && !errors.Is(err, ErrUnconfirmed)) {
				t.Errorf("publish %s returned %v, and is stored %d times", body, err, n)
			}
		}
		if int64(duplicates) > p.Repeated() {
			t.Errorf("%d duplicates, and %d were announced", duplicates, p.Repeated())
		}
	})
}

func publishAndWait(p *Producer, body string, async bool) error {
	if !async {
		return p.Publish("t", []byte(body))
	}
	done := make(chan *nsq.ProducerTransaction)
	if err := p.PublishAsync("t", []byte(body), done); err != nil {
		return err
	}
	return (<-done).Error
}

func TestASlowReaderOfAnswersFailsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 1)
		p, done := m.producer(t), make(chan *nsq.ProducerTransaction)
		for range 50 {
			p.PublishAsync("t", []byte("x"), done)
			time.Sleep(time.Millisecond)
		}
		for range 50 {
			time.Sleep(3 * fakeHeartbeat)
			if x := <-done; x.Error != nil {
				t.Error(x.Error)
			}
		}
		if n := m.nodes[0]; m.copies("x") != 50 || read(n, func() int { return n.dials }) != 1 {
			t.Errorf("got %d messages, want 50 over one connection", m.copies("x"))
		}
	})
}

func TestDataThatCameInTimeIsNoTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 1)
		c, err := dial(t.Context(), m.dial, "a:4150", "", nsq.NewConfig(), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		c.socket.setReadTimeout(time.Second)
		fmt.Fprint(c.out, "SUB t c\n")
		time.Sleep(2 * time.Second) // as if the process were suspended
		if answer, err := c.readAnswer(); string(answer) != "OK" {
			t.Error(err)
		}
	})
}

func TestADialOutlivesItsCallerButNotTheProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 1)
		m.nodes[0].set(hung)
		p, begin := m.producer(t), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.WithContext(ctx).Ping(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want DeadlineExceeded", err)
		}
		time.AfterFunc(time.Second, p.Stop)
		if err := p.Ping(); err != nsq.ErrStopped || time.Since(begin) != 2*time.Second {
			t.Errorf("got %v after %v, want ErrStopped after 2s", err, time.Since(begin))
		}
		if n := m.nodes[0]; read(n, func() int { return n.dials }) != 1 {
			t.Error("the callers did not share a dial")
		}
	})
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(req *http.Request) (*http.Response, error) { return f(req) }

func TestTheSecretGoesToLookupsWithASchemeOrOnLoopback(t *testing.T) {
	for _, c := range []struct {
		address string
		allowed bool
		want    string
	}{
		{"http://lookup:4161", true, "Bearer word"},
		{"https://lookup:4161", true, "Bearer word"},
		{"localhost:4161", true, "Bearer word"},
		{"[::1]:4161", true, "Bearer word"},
		{"lookup:4161", true, ""},
		{"http://lookup:4161", false, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, config := startFakeMesh(t, 1), nsq.NewConfig()
			config.AuthSecret, config.LookupdAuthorization = "word", c.allowed
			p, _ := NewProducer("", config)
			defer p.Stop()
			p.SetLogger(nil, nsq.LogLevelError)
			p.Follow(Mesh{Lookups: []string{c.address}, HTTP: &http.Client{Transport: transportFunc(func(req *http.Request) (*http.Response, error) {
				if got := req.Header.Get("Authorization"); got != c.want {
					t.Errorf("%+v: got Authorization %q", c, got)
				}
				return m.RoundTrip(req)
			})}})
			if synctest.Wait(); p.String() != "a:4150" {
				t.Errorf("the producer knows %q, want a:4150", p)
			}
		})
	}
}
