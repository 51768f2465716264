package lookupd

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// queues holds a node's topics and channels in a map.
type queues struct {
	mu     sync.Mutex
	topics map[string][]string
	names  map[string]struct{}
	c      chan struct{}
}

func newQueues() *queues {
	return &queues{topics: map[string][]string{}, names: map[string]struct{}{}, c: make(chan struct{}, 1)}
}

func (q *queues) C() <-chan struct{} { return q.c }

func (q *queues) Names() []string {
	q.mu.Lock()
	defer q.mu.Unlock()
	names := slices.Collect(maps.Keys(q.names))
	clear(q.names)
	return names
}

func (q *queues) Topics() []string {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Sorted(maps.Keys(q.topics))
}

func (q *queues) Channels(topic string) ([]string, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	channels, exists := q.topics[topic]
	return slices.Clone(channels), exists
}

func (q *queues) set(topic string, channels ...string) {
	q.change(topic, func() { q.topics[topic] = channels })
}

func (q *queues) remove(topic string) { q.change(topic, func() { delete(q.topics, topic) }) }

func (q *queues) change(topic string, f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f()
	q.names[topic] = struct{}{}
	select {
	case q.c <- struct{}{}:
	default:
	}
}

func runRegistrar(t *testing.T, q *queues, addrs ...string) *Registrar {
	p := NewRegistrar(RegistrarOptions{
		Node: registry.Producer{
			BroadcastAddress: "192.0.2.4", Hostname: "h", TCPPort: 4150, HTTPPort: 4151, Version: "1.2.3", TopologyZone: "z", TopologyRegion: "r",
		},
		MaxBodySize: 1 << 20, ConnectTimeout: time.Second, RequestTimeout: 2 * time.Second,
		Log: slog.New(slog.DiscardHandler),
	}, q)
	p.SetPeers(addrs)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); _ = p.Run(ctx, q) }()
	t.Cleanup(func() { cancel(); <-done })
	return p
}

const wantIdentify = `IDENTIFY {"remote_address":"","hostname":"h","broadcast_address":"192.0.2.4","tcp_port":4150,"http_port":4151,` +
	`"version":"1.2.3","topology_zone":"z","topology_region":"r"}`

func TestRegistrarSendsAllTopicsAndChanges(t *testing.T) {
	q := newQueues()
	q.set("bare")
	q.set("full", "c", "d#ephemeral")
	f := newFakeLookupd(t, "")
	runRegistrar(t, q, f.addr(), f.addr())
	log := f.waitFor(t, "magic   V1", wantIdentify, "REGISTER bare", "REGISTER full c", "REGISTER full d#ephemeral")
	if slices.Contains(log, "REGISTER full") {
		t.Error("a topic with channels was also registered by itself")
	}
	q.set("new", "c")
	f.waitFor(t, "REGISTER new c")
	q.set("new", "c", "e")
	if log := f.waitFor(t, "REGISTER new e"); slices.Contains(log, "REGISTER new c") {
		t.Errorf("a channel was registered twice: %q", log)
	}
	q.set("new", "e")
	f.waitFor(t, "UNREGISTER new c")
	q.remove("full")
	f.waitFor(t, "UNREGISTER full")
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.conns) != 1 {
		t.Errorf("an address that is listed twice got %d connections, want 1", len(f.conns))
	}
}

func TestPeerIsReconnectedWithTheNextEvent(t *testing.T) {
	q := newQueues()
	q.topics["old"] = nil // there from the start: an event still under way would connect again at once
	f := newFakeLookupd(t, "")
	runRegistrar(t, q, f.addr())
	f.waitFor(t, "REGISTER old")
	f.closeConns()
	f.waitFor(t, "closed")
	time.Sleep(20 * time.Millisecond)
	if log := f.waitFor(t); len(log) != 0 {
		t.Errorf("got %q without a change, want nothing", log)
	}
	q.set("one")
	f.waitFor(t, "magic   V1", "IDENTIFY*", "REGISTER old", "REGISTER one")
}

func TestDeadAndSlowPeersDoNotDelayOthers(t *testing.T) {
	q := newQueues()
	dead, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = dead.Close()
	f := newFakeLookupd(t, "")
	addrs := []string{dead.Addr().String()}
	var slow []*fakeLookupd
	for range 12 { // a second each: if they were served in turn, f would get its commands late
		mute := newFakeLookupd(t, "")
		mute.setMute(true)
		slow, addrs = append(slow, mute), append(addrs, mute.addr())
	}
	p := runRegistrar(t, q, append(addrs, f.addr())...)
	f.waitFor(t, "IDENTIFY*")
	for _, mute := range slow {
		mute.waitFor(t, "IDENTIFY*")
	}
	q.set("t")
	f.waitFor(t, "REGISTER t")
	slow[0].setMute(false)
	slow[0].waitFor(t, "IDENTIFY*", "REGISTER t") // tried again without an event
	p.SetPeers([]string{slow[0].addr()})
	f.waitFor(t, "closed")
}

func TestPeersAreSetWhileRunning(t *testing.T) {
	q := newQueues()
	q.set("t")
	a, b := newFakeLookupd(t, ""), newFakeLookupd(t, "")
	p := runRegistrar(t, q, a.addr())
	a.waitFor(t, "REGISTER t")
	p.SetPeers([]string{b.addr()})
	b.waitFor(t, "magic   V1", "IDENTIFY*", "REGISTER t")
	log := a.waitFor(t, "closed")
	if slices.ContainsFunc(log, func(s string) bool { return strings.HasPrefix(s, "UNREGISTER") }) {
		t.Errorf("a removed peer got %q, want no UNREGISTER", log)
	}
}

func TestBadIdentifyAnswerIsRetried(t *testing.T) {
	for _, info := range []string{"E_INVALID", "OK", strings.Repeat("x", 2<<20)} {
		q := newQueues()
		f := newFakeLookupd(t, "")
		f.mu.Lock()
		f.info = info
		f.mu.Unlock()
		runRegistrar(t, q, f.addr())
		f.waitFor(t, "IDENTIFY*", "IDENTIFY*")
	}
}

func TestPingEvery15Seconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		x := newPeer(NewRegistrar(RegistrarOptions{MaxBodySize: 100, Log: slog.New(slog.DiscardHandler)}, newQueues()), "")
		ctx, cancel := context.WithCancel(t.Context())
		x.setConn(ctx, here)
		start := time.Now()
		var pings []time.Duration
		go func() {
			r := bufio.NewReader(there)
			for len(pings) < 4 {
				if _, err := r.ReadString('\n'); err != nil {
					return
				}
				pings = append(pings, time.Since(start))
				_, _ = there.Write([]byte("\x00\x00\x00\x02OK"))
			}
			cancel()
		}()
		x.run(ctx)
		if want := []time.Duration{0, pingPeriod, 2 * pingPeriod, 3 * pingPeriod}; !slices.Equal(pings, want) {
			t.Errorf("pings came at %v, want %v", pings, want)
		}
	})
}

func TestChannelsCombinesAllAnswers(t *testing.T) {
	names := func(list string) http.HandlerFunc {
		return func(w http.ResponseWriter, req *http.Request) {
			if req.Header.Get("Accept") != "application/vnd.nsq; version=1.0" || req.URL.RawQuery != "topic=t%23ephemeral" || req.URL.Path != "/channels" {
				t.Errorf("asked for %s with %v", req.URL, req.Header)
			}
			_, _ = io.WriteString(w, list)
		}
	}
	cases := map[string]struct {
		answers []http.HandlerFunc
		want    []string
	}{
		"the union of all, without ephemeral ones": {[]http.HandlerFunc{names(`{"channels":["a","b"]}`), names(`{"channels":["b","c","x#ephemeral"]}`)}, []string{"a", "b", "c"}},
		"one that fails does no harm": {[]http.HandlerFunc{names(`{"channels":["a"]}`), func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"message":"INTERNAL_ERROR"}`, http.StatusInternalServerError)
		}}, []string{"a"}},
		"no channels":    {[]http.HandlerFunc{names(`{"channels":[]}`), names(`{}`)}, nil},
		"garbage":        {[]http.HandlerFunc{names(`{"channels":"a"}`), names(`<html>`)}, nil},
		"invalid names":  {[]http.HandlerFunc{names(`{"channels":["a/b","ok"]}`)}, []string{"ok"}},
		"no nsqlookupds": {nil, nil},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			q := newQueues()
			var addrs []string
			for _, h := range c.answers {
				web := httptest.NewServer(h)
				defer web.Close()
				addrs = append(addrs, newFakeLookupd(t, web.Listener.Addr().String()).addr())
			}
			p := runRegistrar(t, q, addrs...)
			testkit.Wait(t, "the answers to IDENTIFY", func() bool {
				return len(p.list()) == len(addrs) && !slices.ContainsFunc(p.list(), func(x *peer) bool { return x.info.Load() == nil })
			})
			if got := p.Channels(t.Context(), "t#ephemeral"); !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

func TestChannelsOverHTTPSWhenPlainIsRefused(t *testing.T) {
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"channels":["safe"]}`)
	}))
	defer secure.Close()
	_, port, _ := net.SplitHostPort(secure.Listener.Addr().String())
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		_, _ = io.WriteString(w, `{"message": "TLS_REQUIRED", "https_port": `+port+`}`)
	}))
	defer plain.Close()
	p := runRegistrar(t, newQueues(), newFakeLookupd(t, plain.Listener.Addr().String()).addr())
	p.client = secure.Client() // which trusts the test's certificate
	testkit.Wait(t, "the channel", func() bool { return slices.Equal(p.Channels(t.Context(), "t"), []string{"safe"}) })
}

// TestRegistrarRegistersWithServer registers a Registrar with a Server.
func TestRegistrarRegistersWithServer(t *testing.T) {
	_, r, addr := serve(t)
	q := newQueues()
	for i := range 300 {
		q.set("t"+strconv.Itoa(i), "c")
	}
	runRegistrar(t, q, addr)
	testkit.Wait(t, "all topics", func() bool { return len(r.Lookups.View().Topics()) == 300 })
	q.remove("t7")
	testkit.Wait(t, "no producer", func() bool { return len(r.Lookups.View().Topic("t7").Producers()) == 0 })
	q.set("t7")
	testkit.Wait(t, "the producer", func() bool { return len(r.Lookups.View().Topic("t7").Producers()) == 1 })
}
