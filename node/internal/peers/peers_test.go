package peers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/standing"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// fakeMesh is the mesh of node 0, which has the ability "new".
type fakeMesh struct {
	Mesh
	registry.Membership
	*testing.T
	p *Peers

	answer func(ctx context.Context, id string) ([]byte, error)

	mu      sync.Mutex
	members []gossip.Member
	heard   time.Time // on all links
}

func idOf(number int) string { return fmt.Sprintf("%032x", number) }

func newRegistry(number int, name string) *registry.Registry {
	r := registry.New(registry.Options{ID: idOf(number), Generation: 1}, nil)
	r.SetNode(registry.Node{Name: name})
	return r
}

func newMesh(t *testing.T) *fakeMesh {
	m := &fakeMesh{T: t}
	r := newRegistry(0, "self")
	r.Connect(m)
	m.p = New(m, r)
	echo.Handle(m.p, func(_ context.Context, q string) (string, error) { return q, nil })
	return m
}

// remember adds a member without a document.
func (m *fakeMesh) remember(name string, status gossip.Status) {
	m.members = append(m.members, gossip.Member{ID: idOf(len(m.members) + 1), Name: name, Status: status, Linked: true})
}

func (m *fakeMesh) add(name string, status gossip.Status) {
	m.remember(name, status)
	other := newRegistry(len(m.members), name)
	for _, chunk := range other.Answer(m.p.registry.Missing(other.Digest())) {
		if _, err := m.p.registry.Merge(chunk); err != nil {
			m.Fatal(err)
		}
	}
}

func (m *fakeMesh) Members() []gossip.Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.members)
}

func (m *fakeMesh) Alive(id string) bool {
	return slices.ContainsFunc(m.Members(), func(g gossip.Member) bool { return g.ID == id && g.Status.Alive() })
}

func (m *fakeMesh) Names() map[string]string {
	all := map[string]string{}
	for _, g := range m.Members() {
		all[g.ID] = g.Name
	}
	return all
}

func (m *fakeMesh) Broadcast([]byte)                       {}
func (m *fakeMesh) Forgotten(string) bool                  { return false }
func (m *fakeMesh) SilentSince(_ string, t time.Time) bool { return m.heard.Before(t) }

func (m *fakeMesh) Handle(string, func(context.Context, string, []byte) ([]byte, error)) {}

func (m *fakeMesh) Call(ctx context.Context, id, _ string, _ []byte) ([]byte, error) {
	return m.answer(ctx, id)
}

// DialStream returns a stream that nobody reads.
func (m *fakeMesh) DialStream(context.Context, string, string) (net.Conn, error) {
	near, _ := net.Pipe()
	return near, nil
}

var echo = Call[string, string]{Name: "echo", Question: Text, Answer: Text, CallOptions: CallOptions{Timeout: time.Second, SkipSuspects: true}}

// ask returns the answer of each member, or why there is none.
func (m *fakeMesh) ask() map[string]string {
	all := map[string]string{}
	answers, missing := echo.AskAll(m.Context(), m.p, m.p.Members(), "here")
	for _, a := range answers {
		all[a.From.Name] = a.Value
	}
	for _, a := range missing {
		all[a.Name] = a.Why.Error()
	}
	return all
}

func TestEachMemberAnswersOrIsMissing(t *testing.T) {
	m := newMesh(t)
	m.add("broken", gossip.Alive)
	m.add("up", gossip.Alive)
	m.add("dead", gossip.Dead)
	m.add("suspect", gossip.Suspect)
	m.remember("joining", gossip.Alive)
	m.remember("remembered", gossip.Dead)
	m.answer = func(_ context.Context, id string) ([]byte, error) {
		if id == idOf(1) {
			return nil, errors.New("reset")
		}
		return []byte("there"), nil
	}
	want := map[string]string{
		"self": "here", "up": "there", "joining": "there", "dead": "is down", "remembered": "is down",
		"broken": "does not answer (reset)", "suspect": "does not answer",
	}
	if got := m.ask(); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBusyMemberIsAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t)
		m.add("busy", gossip.Alive)
		results := []error{gossip.ErrBusy, gossip.ErrBusy, nil}
		m.answer = func(context.Context, string) (_ []byte, err error) {
			err, results = results[0], results[1:]
			return []byte("there"), err
		}
		if got := m.ask()["busy"]; got != "there" {
			t.Errorf("got %q, want its answer", got)
		}
	})
}

func TestMemberThatHangsIsWaitedForOnce(t *testing.T) {
	for _, linked := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(t)
			m.add("hung", gossip.Alive)
			m.members[0].Linked = linked
			asked := 0
			m.answer = func(ctx context.Context, _ string) ([]byte, error) {
				asked++
				<-ctx.Done()
				return nil, ctx.Err()
			}
			m.ask()
			if got := m.ask()["hung"]; asked != 1 || got != ErrSilent.Error() {
				t.Errorf("linked=%v: it was asked %d times and %q, want it missing after one", linked, asked, got)
			}
			if linked {
				m.heard = time.Now()
			} else {
				time.Sleep(skipUnlinked)
			}
			m.ask()
			if asked != 2 {
				t.Errorf("linked=%v: it is not asked again", linked)
			}
		})
	}
}

func TestQuestionOnAStreamEndsWhenItsMemberDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t)
		m.add("hung", gossip.Alive)
		time.AfterFunc(time.Second, func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.members[0].Status = gossip.Dead
		})
		slow := Call[int, int]{Name: "slow", OnStream: true, Question: JSON[int](10), Answer: JSON[int](10), CallOptions: CallOptions{Timeout: time.Hour}}
		began := time.Now()
		_, missing := slow.AskAll(t.Context(), m.p, m.p.Others(), 1)
		if waited := time.Since(began); !errors.Is(missing.Err(), ErrSilent) || waited >= slow.Timeout {
			t.Errorf("got %v after %v, want it missing before the timeout", missing.Err(), waited)
		}
	})
}

// findingMesh has chosen neighbours.
type findingMesh struct {
	*fakeMesh
	near []string
}

func (m findingMesh) Neighbours() []string { return m.near }

func (m *fakeMesh) Member(id string) (gossip.Member, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.IndexFunc(m.members, func(g gossip.Member) bool { return g.ID == id }); i >= 0 {
		return m.members[i], true
	}
	return gossip.Member{}, false
}

func TestNearCostsTheSameInALargerMesh(t *testing.T) {
	m := newMesh(t)
	m.add("a", gossip.Alive)
	m.add("b", gossip.Suspect)
	m.remember("joining", gossip.Alive)
	p := New(findingMesh{m, []string{idOf(3), idOf(2)}}, m.p.registry)
	if near := p.Near(); !slices.Equal(near.Names(), []string{"b", "joining"}) || !near[0].suspect || !near[1].Remembered {
		t.Errorf("got %+v, want a suspect and a member without a document", near)
	}
	p = New(findingMesh{m, []string{idOf(1), idOf(2)}}, m.p.registry)
	cost := func() float64 { return testing.AllocsPerRun(10, func() { p.Near() }) }
	few := cost()
	for i := range 100 {
		m.add(fmt.Sprint(i), gossip.Alive)
	}
	if many := cost(); many > few {
		t.Errorf("%v allocations among 3 members, and %v among 103", few, many)
	}
}

func TestMemberCountsAsLostUnlessItIsKnownToBeOtherwise(t *testing.T) {
	for name, c := range map[string]struct {
		member Member
		want   standing.Standing
	}{
		"never met":      {Member{}, standing.Lost},
		"without gossip": {Member{Alive: true}, standing.Up},
		"dead":           {Member{Gossip: &gossip.Member{Status: gossip.Dead}}, standing.Lost},
		"left":           {Member{Gossip: &gossip.Member{Status: gossip.Left}}, standing.Stopped},
		"left empty":     {Member{Gossip: &gossip.Member{Status: gossip.Left, Empty: true}}, standing.StoppedEmpty},
	} {
		for _, sidecar := range []bool{false, true} {
			if c.member.Sidecar = sidecar; c.member.Effects() != c.want.Effects(sidecar) {
				t.Errorf("%s, as a sidecar: %t; got the effects %b", name, sidecar, c.member.Effects())
			}
		}
	}
}

func TestLeaverWithoutADocumentIsStillKnownAsASidecar(t *testing.T) {
	m := newMesh(t)
	m.members = []gossip.Member{{ID: idOf(1), Status: gossip.Left, Sidecar: true}}
	if leaver, _ := New(m, newRegistry(0, "self")).WithLeavers().Find(idOf(1)); !leaver.Sidecar {
		t.Errorf("got %+v", leaver)
	}
}

func TestOnlyAStreamOfTheMeshNamesItsOpener(t *testing.T) {
	if known, unknown := OpenerOf(&gossip.Stream{Peer: idOf(1)}), OpenerOf(new(net.TCPConn)); known != idOf(1) || unknown != "" {
		t.Errorf("got %q and %q", known, unknown)
	}
}
