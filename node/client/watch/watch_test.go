package watch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// fakeLookups is an HTTP transport for synctest with a handler for each host.
type fakeLookups struct {
	handlers map[string]func(req *http.Request) (*http.Response, error)

	mu    sync.Mutex
	asked []string
}

func (s *fakeLookups) RoundTrip(req *http.Request) (*http.Response, error) {
	s.mu.Lock()
	s.asked = append(s.asked, req.URL.Host+"?"+req.URL.RawQuery)
	handle := s.handlers[req.URL.Host]
	s.mu.Unlock()
	return handle(req)
}

func (s *fakeLookups) requests() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.asked, " ")
}

// reports answers with the tokens that come from the test, each as soon as it is there. After the wait it repeats the old token.
func reports(tokens <-chan string) func(*http.Request) (*http.Response, error) {
	return func(req *http.Request) (*http.Response, error) {
		wait, err := time.ParseDuration(req.URL.Query().Get("wait"))
		if err != nil {
			return nil, err
		}
		select {
		case token, ok := <-tokens:
			if !ok {
				return refuse(req)
			}
			return report(token), nil
		case <-time.After(wait + time.Millisecond): // so that a waiting token wins
			return report(req.URL.Query().Get("since")), nil
		case <-req.Context().Done():
			return nil, req.Context().Err()
		}
	}
}

func report(token string) *http.Response {
	text := `{"token":"` + token + `","topics":[]}`
	return &http.Response{StatusCode: http.StatusOK, Status: "200 OK", Body: io.NopCloser(strings.NewReader(text))}
}

func refuse(*http.Request) (*http.Response, error) { return nil, errors.New("connection refused") }

func hang(req *http.Request) (*http.Response, error) {
	<-req.Context().Done()
	return nil, req.Context().Err()
}

// startWatcher runs a watcher and returns the tokens of its reports.
func (s *fakeLookups) startWatcher(t *testing.T, hosts ...string) <-chan string {
	tokens := make(chan string, 100)
	m := Mesh{HTTP: &http.Client{Transport: s}, Log: slog.New(slog.DiscardHandler)}
	for _, host := range hosts {
		m.Lookups = append(m.Lookups, "http://"+host)
	}
	w, err := New(m, "t", func(r *Report) { tokens <- r.Token })
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		w.Run(ctx)
		close(done)
	}()
	t.Cleanup(func() {
		stop()
		<-done
	})
	return tokens
}

func expect(t *testing.T, tokens <-chan string, token string, within time.Duration) {
	t.Helper()
	begin := time.Now()
	select {
	case got := <-tokens:
		if got != token {
			t.Errorf("got token %s, want %s", got, token)
		}
		if took := time.Since(begin); took > within {
			t.Errorf("%s took %v, want at most %v", token, took, within)
		}
	case <-time.After(10 * time.Minute):
		t.Fatalf("%s never came", token)
	}
}

func TestWatchFailsOverToAnotherLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := make(chan string, 9), make(chan string, 9)
		first <- "a-1"
		s := &fakeLookups{handlers: map[string]func(*http.Request) (*http.Response, error){"dead": refuse, "a": reports(first), "b": hang}}
		tokens := s.startWatcher(t, "dead", "a", "b")
		expect(t, tokens, "a-1", 5*time.Second)
		time.Sleep(time.Minute)
		first <- "a-2"
		expect(t, tokens, "a-2", minPause)

		second <- "b-1"
		s.mu.Lock()
		s.handlers["b"] = reports(second)
		s.mu.Unlock()
		close(first)
		expect(t, tokens, "b-1", time.Second)
		if all := s.requests(); !strings.Contains(all, "b?since=a-2&topic=t") {
			t.Errorf("the token is not passed on: %s", all)
		}
	})
}

func TestWatchLeavesHungLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := make(chan string, 9), make(chan string, 9)
		a <- "a-1"
		s := &fakeLookups{handlers: map[string]func(*http.Request) (*http.Response, error){"a": reports(a), "b": refuse}}
		tokens := s.startWatcher(t, "a", "b")
		expect(t, tokens, "a-1", time.Second)
		time.Sleep(150 * time.Second)
		if all := s.requests(); strings.Contains(all[strings.LastIndex(all, "since"):], "b?") {
			t.Errorf("the watcher left a healthy lookup without updates: %s", all)
		}
		b <- "b-1"
		s.mu.Lock()
		s.handlers["a"], s.handlers["b"] = hang, reports(b)
		s.mu.Unlock()
		expect(t, tokens, "b-1", 2*pollWait+minAnswerTimeout+time.Second)
	})
}

// If no lookup answers, the watcher must neither give up nor ask constantly.
func TestWatchRetriesWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notFound := func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: 404, Status: "404 Not Found", Body: io.NopCloser(strings.NewReader("{}"))}, nil
		}
		garbage := func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: 200, Status: "200 OK", Body: io.NopCloser(strings.NewReader("what?"))}, nil
		}
		s := &fakeLookups{handlers: map[string]func(*http.Request) (*http.Response, error){"a": refuse, "b": notFound, "c": refuse}}
		tokens := s.startWatcher(t, "a", "b", "c")
		time.Sleep(time.Hour)
		if n := len(strings.Fields(s.requests())); n < 3000 || n > 5000 {
			t.Errorf("got %d requests in an hour, want a round of four about every four seconds", n)
		}
		more := make(chan string, 1)
		more <- "a-1"
		s.mu.Lock()
		s.handlers["a"], s.handlers["c"] = reports(more), garbage
		s.mu.Unlock()
		expect(t, tokens, "a-1", 20*time.Second)
	})
}

// Watchers of the same lookups share a request; one that joins gets a snapshot at once.
func TestWatchersShareARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var open atomic.Int32
		s := &fakeLookups{}
		s.handlers = map[string]func(*http.Request) (*http.Response, error){"a": func(req *http.Request) (*http.Response, error) {
			open.Add(1)
			context.AfterFunc(req.Context(), func() { open.Add(-1) })
			q := req.URL.Query()
			if q.Has("since") {
				return reports(nil)(req)
			}
			return report(strings.Join(q["topic"], "+")), nil
		}}
		m := Mesh{Lookups: []string{"http://a"}, HTTP: &http.Client{Transport: s}, Log: slog.New(slog.DiscardHandler)}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		var tokens []<-chan string
		for _, topic := range []string{"x", "y", "x"} {
			news := make(chan string, 9)
			w, err := New(m, topic, func(r *Report) { news <- r.Token })
			if err != nil {
				t.Fatal(err)
			}
			running.Go(func() { w.Run(ctx) })
			<-w.Tried
			tokens = append(tokens, news)
		}
		expect(t, tokens[0], "x", 0)
		expect(t, tokens[0], "x+y", 0)
		expect(t, tokens[1], "x+y", 0)
		expect(t, tokens[2], "x+y", 0)
		time.Sleep(time.Second)
		if n := open.Load(); n != 1 {
			t.Errorf("got %d open requests, want 1", n)
		}
		stop()
		running.Wait()
		synctest.Wait()
		if n := open.Load(); n != 0 || len(groups.all) > 0 {
			t.Errorf("%d requests and %d groups after the end", n, len(groups.all))
		}
	})
}

// start runs a watcher of a topic until the test ends, and waits until it has tried the lookups.
func start(t *testing.T, m Mesh, topic string, onReport func(*Report)) *Watcher {
	w, err := New(m, topic, onReport)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Start())
	<-w.Tried
	return w
}

func (s *fakeLookups) mesh() Mesh {
	m := Mesh{HTTP: &http.Client{Transport: s}, Log: slog.New(slog.DiscardHandler)}
	for host := range s.handlers {
		m.Lookups = append(m.Lookups, "http://"+host)
	}
	return m
}

// snapshots answers like a node in a mesh where nothing changes.
func snapshots(req *http.Request) (*http.Response, error) {
	if req.URL.Query().Has("since") {
		return reports(nil)(req)
	}
	return report("a-1"), nil
}

// stock answers like a stock nsqlookupd that knows no node.
func stock(req *http.Request) (*http.Response, error) {
	resp := report("")
	if req.URL.Path == "/watch" {
		resp.StatusCode = http.StatusNotFound
	}
	return resp, nil
}

func TestTheCostOfAStartDoesNotGrowWithTheWatchers(t *testing.T) {
	for name, answer := range map[string]func(*http.Request) (*http.Response, error){"mesh": snapshots, "stock": stock} {
		synctest.Test(t, func(t *testing.T) {
			const all = 1000
			s := &fakeLookups{handlers: map[string]func(*http.Request) (*http.Response, error){"a": answer, "hung": hang}}
			m, begin := s.mesh(), time.Now()
			var delivered atomic.Int32
			for i := range all {
				start(t, m, fmt.Sprint("topic-", i), func(*Report) { delivered.Add(1) })
			}
			if n := delivered.Load(); n < all || n > all*groupTopics {
				t.Errorf("%s: got %d reports for %d watchers", name, n, all)
			}
			if took := time.Since(begin); took > all/groupTopics*minAnswerTimeout {
				t.Errorf("%s: took %v, want one timeout for each group at most", name, took)
			}
			for request := range strings.FieldsSeq(s.requests()) {
				if strings.Count(request, "topic=") > groupTopics {
					t.Fatalf("%s: asked for %s", name, request)
				}
			}
		})
	}
}

func TestNewWatchersDoNotDelayPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := (&fakeLookups{handlers: map[string]func(*http.Request) (*http.Response, error){"a": stock}}).mesh()
		var polls atomic.Int32
		start(t, m, "t", func(*Report) { polls.Add(1) })
		for range 60 {
			time.Sleep(10 * time.Second)
			start(t, m, "other", func(*Report) {})
		}
		if n := polls.Load(); n < 9 || n > 12 {
			t.Errorf("got %d polls in ten minutes, want one a minute", n)
		}
	})
}

func TestASlowLookupIsHeard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeLookups{handlers: map[string]func(*http.Request) (*http.Response, error){"a": func(req *http.Request) (*http.Response, error) {
			if !sleep.For(req.Context(), 20*time.Second) {
				return hang(req)
			}
			return snapshots(req)
		}}}
		expect(t, s.startWatcher(t, "a"), "a-1", time.Minute)
	})
}

func TestRefreshReportsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeLookups{handlers: map[string]func(*http.Request) (*http.Response, error){"a": snapshots}}
		var delivered atomic.Int32
		w := start(t, s.mesh(), "t", func(*Report) { delivered.Add(1) })
		time.Sleep(time.Second)
		if !w.Refresh(t.Context()) || delivered.Load() != 2 {
			t.Errorf("got %d reports, want 2", delivered.Load())
		}
		s.mu.Lock()
		s.handlers["a"] = hang
		s.mu.Unlock()
		if w.Refresh(t.Context()) {
			t.Error("a lookup that hangs has answered")
		}
	})
}

func TestTheDefaultClientUsesNoProxy(t *testing.T) {
	w, _ := New(Mesh{Lookups: []string{"a:4161"}}, "t", nil)
	if transport, ok := w.mesh.HTTP.Transport.(*http.Transport); !ok || transport.Proxy != nil {
		t.Error("HTTP_PROXY would get the secret")
	}
}

func FuzzReports(f *testing.F) {
	f.Add(`{"token":"a-1","snapshot":true,"topics":[{"topic":"t","producers":[{}]}]}`, "t")
	f.Add(`{"token":"a-2","topics":[{"topic":"t","deleted":true}],"publishers":[]}`, "t")
	f.Fuzz(func(t *testing.T, text, name string) {
		r, err := parseReport([]byte(text))
		if err != nil {
			return
		}
		if found := r.Find(name); found != nil && found.Topic != name {
			t.Errorf("asked for %q, found %q", name, found.Topic)
		}
	})
}

func TestWatchLeavesAStoppingNodeAsSoonAsAnotherAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopping := func(req *http.Request) (*http.Response, error) {
			if !req.URL.Query().Has("since") {
				return report("a-1"), nil
			}
			return report(`a-2","stopping":true,"ignored":"`), nil
		}
		s := &fakeLookups{handlers: map[string]func(*http.Request) (*http.Response, error){"a": stopping, "b": refuse}}
		tokens := s.startWatcher(t, "a", "b")
		expect(t, tokens, "a-1", 0)
		expect(t, tokens, "a-2", minPause)
		time.Sleep(10 * stoppingPause)
		if asked := strings.Count(s.requests(), "a?"); asked > 15 {
			t.Errorf("the stopping node was asked %d times in ten pauses", asked)
		}

		second := make(chan string, 1)
		second <- "b-1"
		s.mu.Lock()
		s.handlers["b"] = reports(second)
		s.mu.Unlock()
		expect(t, tokens, "b-1", stoppingPause)
	})
}
