package httpapi

import (
	"encoding/json"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/registry"
)

func TestOnlyLookupsByTheExternalHostGetItsAddress(t *testing.T) {
	external, err := ParseExternalAddresses([]string{"Out.example:9", "[2001:db8:0::1]:8"})
	if err != nil {
		t.Fatal(err)
	}
	l := newTestLookupd(t, func(o *LookupdOptions) { o.External = external })
	l.SetNode(registry.Node{BroadcastAddress: "in", TCPPort: 1, Relays: true})
	l.SetTopic("t", registry.Topic{})
	const inside, outside = `"in","tcp_port":1`, `"out.example","tcp_port":9`
	for target, want := range map[string]string{
		"out.example:4161/lookup?topic=t":          outside,
		"OUT.example./lookup?topic=t":              outside,
		"out.example/lookup?topic=new&for=publish": outside,
		"out.example/watch?wait=0":                 outside,
		"[2001:db8::1]:4161/lookup?topic=t":        `"2001:db8::1","tcp_port":8`,
		"out.example/lookup?topic=new":             "TOPIC_NOT_FOUND",
		"out.example/lookup?topic=t&for=inspect":   inside,
		"out.example/watch?wait=0&for=inspect":     inside,
		"out.example/nodes":                        inside,
		"other.example/lookup?topic=t":             inside,
	} {
		got := l.ask(http.MethodGet, "http://"+target).Body.String()
		if !strings.Contains(got, want) || (want != inside && strings.Contains(got, inside)) {
			t.Errorf("%s: got %s, want %s", target, got, want)
		}
	}
}

func TestWatchTellsOutsideClientsThatTheirNodeStops(t *testing.T) {
	external, _ := ParseExternalAddresses([]string{"out.example:9"})
	l := newTestLookupd(t, func(o *LookupdOptions) { o.External = external })
	l.SetNode(registry.Node{BroadcastAddress: "in", TCPPort: 1, Relays: true})
	l.SetTopic("t", registry.Topic{})
	watch := func(host, token string) (e watchEvent) {
		answer := l.ask(http.MethodGet, "http://"+host+"/watch?wait=0&topic=t&since="+token)
		if err := json.Unmarshal(answer.Body.Bytes(), &e); err != nil {
			t.Fatal(err)
		}
		return e
	}
	before := watch("out.example", "")
	l.SetStopping()
	if e := watch("out.example", before.Token); before.Stopping || !e.Stopping || len(e.Topics) != 1 || len(e.Publishers) != 1 {
		t.Errorf("got %+v and then %+v, want the stop, with the topic and the publishers", before, e)
	}
	if watch("in.example", "").Stopping {
		t.Error("a client inside is sent away, although its lookup lists all nodes")
	}
}

func TestUselessExternalAddressesAreRefused(t *testing.T) {
	for _, list := range []string{"", "a", ":1", "a:0", "a:65536", "0.0.0.0:1", "http://a:1", "a b:1", "a:1,A:2"} {
		if _, err := ParseExternalAddresses(strings.Split(list, ",")); err == nil {
			t.Errorf("%q is accepted", list)
		}
	}
}

func FuzzExternalAddress(f *testing.F) {
	f.Add("Out.example.:4150")
	f.Add("[::1]:1")
	f.Fuzz(func(t *testing.T, address string) {
		external, err := ParseExternalAddresses([]string{address})
		if err != nil {
			return
		}
		host, _, _ := net.SplitHostPort(address)
		if _, port := external.match(&http.Request{Host: net.JoinHostPort(host, "4161")}); port == 0 {
			t.Errorf("%q does not match its own host", address)
		}
	})
}

func TestLookupsWaitForTheFirstSync(t *testing.T) {
	for _, target := range []string{"/lookup?topic=t", "/nodes", "/topics", "/channels?topic=t", "/watch?wait=0"} {
		synctest.Test(t, func(t *testing.T) {
			synced, answer := make(chan struct{}), make(chan string, 1)
			l := newTestLookupd(t, func(o *LookupdOptions) { o.Synced = synced })
			go func() { answer <- l.ask(http.MethodGet, target).Body.String() }()
			synctest.Wait()
			l.registerNsqds()
			close(synced)
			if got, want := <-answer, l.ask(http.MethodGet, target).Body.String(); got != want {
				t.Errorf("%s: got %s, want %s", target, got, want)
			}
		})
	}
}

func TestAStopEndsTheWaitForTheFirstSync(t *testing.T) {
	done := make(chan struct{})
	close(done)
	l := newTestLookupd(t, func(o *LookupdOptions) { o.Synced, o.Done = make(chan struct{}), done })
	for _, target := range []string{"/nodes", "/watch"} {
		if got := l.ask(http.MethodGet, target).Code; got != http.StatusServiceUnavailable {
			t.Errorf("%s: status %d", target, got)
		}
	}
}

func TestLookupPortGivesItsReasonsOnlyOverRequiredTLS(t *testing.T) {
	l := newTestLookupd(t, func(o *LookupdOptions) {
		o.NotReady, o.TLSRequired = func() []string { return []string{"starting"} }, true
	})
	for scheme, shown := range map[string]bool{"http": false, "https": true} {
		w := l.ask(http.MethodGet, scheme+"://node/health/ready")
		if w.Code != http.StatusServiceUnavailable || strings.Contains(w.Body.String(), "starting") != shown {
			t.Errorf("%s: %d %s", scheme, w.Code, w.Body)
		}
	}
}
