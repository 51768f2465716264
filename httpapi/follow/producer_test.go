package follow

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// publisher returns a producer whose timeouts suit a busy machine.
func publisher(t testing.TB, m Mesh, set ...func(*Producer)) *Producer {
	t.Helper()
	config := nsq.NewConfig()
	config.DialTimeout = time.Minute
	p, err := NewProducer(config)
	if err != nil {
		t.Fatal(err)
	}
	p.Timeout = time.Minute
	for _, f := range set {
		f(p)
	}
	if err := p.Follow(m); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Stop)
	return p
}

// nodes starts n fake nsqds and lists them in d.
func nodes(t testing.TB, d *directory, n int) (all []*fakeNsqd) {
	for range n {
		f := startNsqd(t, "127.0.0.1:0")
		d.add(f, "", "")
		all = append(all, f)
	}
	return all
}

// publisherInMemory returns a producer that follows n fake nsqds without a network, so that it runs on virtual time.
func publisherInMemory(t testing.TB, n int) (p *Producer, all []*fakeNsqd) {
	d, listeners := &directory{changed: make(chan struct{})}, map[string]*pipeListener{}
	for i := range n {
		l := &pipeListener{port: i + 1, conns: make(chan net.Conn), closed: make(chan struct{})}
		f := newNsqd(l)
		t.Cleanup(f.stop)
		d.add(f, "", "")
		all, listeners[f.address()] = append(all, f), l
	}
	m := mesh()
	m.Lookups, m.HTTP = []string{"lookup:4161"}, &http.Client{Transport: d}
	return publisher(t, m, func(p *Producer) {
		p.Timeout = time.Second // the fakes send no heartbeats, so after a minute the connections to healthy ones would end too
		p.inner.SetDialer(func(_ context.Context, _, address string) (net.Conn, error) { return listeners[address].dial() })
	}), all
}

func TestAProducerUsesAllNodes(t *testing.T) {
	d := startDirectory(t)
	all := nodes(t, d, 3)
	p := publisher(t, mesh(d))
	for i := range 30 {
		if err := p.Publish("t", fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
	for _, f := range all {
		if n := len(f.published()); n != 10 {
			t.Errorf("a node got %d of 30", n)
		}
	}
	late := startNsqd(t, "127.0.0.1:0")
	d.add(late, "", "")
	testkit.Wait(t, "a message for the new node", func() bool {
		if err := p.Publish("t", []byte("x")); err != nil {
			t.Fatal(err)
		}
		return len(late.published()) > 0
	})
}

func TestEveryKindOfPublish(t *testing.T) {
	d := startDirectory(t)
	f := nodes(t, d, 1)[0]
	p := publisher(t, mesh(d))
	err := errors.Join(p.Publish("t", []byte("one")), p.MultiPublish("t", [][]byte{[]byte("two"), []byte("three")}),
		p.DeferredPublish("t", time.Second, []byte("four")))
	want := []string{"PUB t one", "MPUB t \x00\x00\x00\x02\x00\x00\x00\x03two\x00\x00\x00\x05three", "DPUB t 1000 four"}
	if got := f.published(); err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestAProducerPrefersItsOwnZone(t *testing.T) {
	d := startDirectory(t)
	near, region, far := startNsqd(t, "127.0.0.1:0"), startNsqd(t, "127.0.0.1:0"), startNsqd(t, "127.0.0.1:0")
	for f, place := range map[*fakeNsqd][2]string{near: {"z1", "r1"}, region: {"z2", "r1"}, far: {"z1", "r2"}} {
		d.add(f, place[0], place[1])
	}
	m := mesh(d)
	m.Zone, m.Region = "z1", "r1"
	p := publisher(t, m)
	send := func() {
		t.Helper()
		for range 5 {
			if err := p.Publish("t", []byte("x")); err != nil {
				t.Fatal(err)
			}
		}
	}
	counts := func(want ...int) {
		t.Helper()
		if got := []int{len(near.published()), len(region.published()), len(far.published())}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	send()
	counts(5, 0, 0)
	near.stop()
	send()
	counts(5, 5, 0)
	region.stop()
	send()
	counts(5, 5, 5)
}

func TestFailover(t *testing.T) {
	answers := func(text string) func(*fakeNsqd) {
		return func(f *fakeNsqd) { f.answer = func(string) string { return text } }
	}
	for name, c := range map[string]struct {
		spoil   func(*fakeNsqd)
		refused string // the error, if it is final
	}{
		"a node that is down": {spoil: func(f *fakeNsqd) {
			f.listener.Close()
			for c := range f.conns {
				c.Close()
			}
		}},
		"a node that is silent":          {spoil: func(f *fakeNsqd) { f.mute = true }},
		"a node that does not answer":    {spoil: answers("")},
		"a node with a full disk":        {spoil: answers("E_PUB_FAILED PUB failed: no space left on device")},
		"a topic name that is bad":       {answers("E_BAD_TOPIC PUB topic name \"t\" is not valid"), "E_BAD_TOPIC"},
		"an unauthorized client":         {answers("E_UNAUTHORIZED AUTH failed for PUB on \"t\""), "E_UNAUTHORIZED"},
		"a code with a retryable prefix": {answers("E_PUB_FAILED_FOR_EVER x"), "E_PUB_FAILED_FOR_EVER"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, both := publisherInMemory(t, 2)
				testkit.Wait(t, "both nodes to be known", func() bool {
					if err := p.Publish("t", []byte("x")); err != nil {
						t.Fatal(err)
					}
					return len(both[0].published()) > 0 && len(both[1].published()) > 0
				})
				both[1].set(func() { both[1].taken = nil })
				both[0].set(func() { c.spoil(both[0]) })
				failed := 0
				for range 4 {
					if err := p.Publish("t", []byte("x")); err != nil {
						if failed++; c.refused == "" || !strings.Contains(err.Error(), c.refused) {
							t.Error(err)
						}
					}
				}
				if (failed > 0) != (c.refused != "") || len(both[1].published()) != 4-failed {
					t.Errorf("%d failed, the other node has %d", failed, len(both[1].published()))
				}
			})
		})
	}
}

func TestFailedNodeIsRetried(t *testing.T) {
	d := startDirectory(t)
	both := nodes(t, d, 2)
	p := publisher(t, mesh(d))
	down := both[0]
	down.set(func() { down.answer = func(string) string { return "E_PUB_FAILED disk full" } })
	for range 4 {
		if err := p.Publish("t", []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	down.set(func() { down.answer = func(string) string { return "OK" } })
	testkit.Wait(t, "a message for the node that is well again", func() bool {
		if err := p.Publish("t", []byte("x")); err != nil {
			t.Fatal(err)
		}
		return len(down.published()) > 0
	})
}

func TestWhenAllNodesFailTheErrorSaysWhy(t *testing.T) {
	d := startDirectory(t)
	for _, f := range nodes(t, d, 2) {
		f.set(func() { f.answer = func(string) string { return "E_PUB_FAILED disk full" } })
	}
	p := publisher(t, mesh(d))
	for range 3 { // failed nodes are still tried, because there are no others
		err := p.Publish("t", []byte("x"))
		var answer nsq.ErrProtocol
		if !errors.As(err, &answer) || answer.Reason != "E_PUB_FAILED disk full" {
			t.Errorf("all fail: %v", err)
		}
	}
}

func TestAProducerWithoutNodes(t *testing.T) {
	d := startDirectory(t)
	p := publisher(t, mesh(d))
	if err := p.Publish("t", []byte("x")); !errors.Is(err, ErrNoNodes) {
		t.Errorf("an empty mesh: %v", err)
	}
	lost, err := NewProducer(nsq.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	lost.Timeout = 50 * time.Millisecond
	if err := lost.Publish("t", []byte("x")); !errors.Is(err, ErrNoNodes) {
		t.Errorf("no mesh: %v", err)
	}
	lost.Stop()
	if err := lost.Publish("t", []byte("x")); !errors.Is(err, nsq.ErrStopped) {
		t.Errorf("after Stop: %v", err)
	}
	if err := lost.Follow(mesh(d)); !errors.Is(err, nsq.ErrStopped) {
		t.Errorf("following after Stop: %v", err)
	}
}

// Nodes come, go and fail while many publish: every acknowledged message arrives, and no publish fails while
// one node is healthy.
func TestPublishingWhileNodesComeAndGo(t *testing.T) {
	d := startDirectory(t)
	all := nodes(t, d, 3)
	p := publisher(t, mesh(d))
	const workers, each = 8, 60
	var work sync.WaitGroup
	for w := range workers {
		work.Go(func() {
			for i := range each {
				if err := p.Publish("t", fmt.Appendf(nil, "%d-%d", w, i)); err != nil {
					t.Error(err)
				}
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	for range 3 {
		time.Sleep(20 * time.Millisecond)
		all[0].cut()
		all[1].stop()
		extra := startNsqd(t, "127.0.0.1:0")
		all = append(all, extra)
		remove := d.add(extra, "", "")
		time.Sleep(20 * time.Millisecond)
		remove()
	}
	work.Wait()
	got := map[string]bool{}
	for _, f := range all {
		for _, command := range f.published() {
			for _, body := range bodies(command) {
				got[body] = true
			}
		}
	}
	if len(got) != workers*each {
		t.Errorf("%d of %d messages arrived", len(got), workers*each)
	}
}

// bodies returns the messages of a PUB, or of an MPUB that combines several calls.
func bodies(command string) (all []string) {
	command, many := strings.CutPrefix(command, "M")
	b := command[len("PUB t "):]
	if !many {
		return []string{b}
	}
	for b = b[4:]; b != ""; {
		end := 4 + binary.BigEndian.Uint32([]byte(b))
		all, b = append(all, b[4:end]), b[end:]
	}
	return all
}
