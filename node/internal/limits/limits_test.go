package limits

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// testMesh runs keepers on virtual time. Each node has one channel, whose jobs it starts as soon as its lease allows.
type testMesh struct {
	limit Limit
	nodes []*testNode

	mu            sync.Mutex // guards what follows, and is the lock of all channels
	delay         time.Duration
	loss          float64
	cut           func(from, to string) bool
	ended         []End
	calls         int
	running, most int
	starts        []time.Time
}

type testNode struct {
	mesh   *testMesh
	id     string
	keeper *Manager
	lease  *Lease
	stop   context.CancelFunc
	ctx    context.Context

	use     Use
	work    time.Duration
	workers int
	done    int
	wait    earliestTimer
}

var testName = Name{"t", "c"}

func inMesh(t *testing.T, nodes int, limit Limit, test func(m *testMesh)) {
	synctest.Test(t, func(t *testing.T) {
		m := &testMesh{limit: limit, delay: time.Millisecond, cut: func(_, _ string) bool { return false }}
		var keepers sync.WaitGroup
		for i := range nodes {
			n := &testNode{mesh: m, id: fmt.Sprint("n", i), work: 100 * time.Millisecond, workers: 1000}
			n.ctx, n.stop = context.WithCancel(t.Context())
			n.keeper = New(Options{Self: n.id, Mesh: m.view, Alone: func() bool { return nodes == 1 }, Holders: m.holders, Send: n.send})
			n.lease = n.keeper.Open(testName, n, limit)
			m.nodes = append(m.nodes, n)
		}
		for _, n := range m.nodes {
			keepers.Go(func() { n.keeper.Run(n.ctx) })
		}
		test(m)
		for _, n := range m.nodes {
			n.stop()
		}
		keepers.Wait()
	})
}

func (m *testMesh) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *testMesh) view() Mesh {
	m.mu.Lock()
	defer m.mu.Unlock()
	view := Mesh{Ended: slices.Clone(m.ended), RoundTrip: 2 * m.delay}
	for _, n := range m.nodes {
		if _, ended := view.end(n.id); !ended {
			view.Live = append(view.Live, Member{ID: n.id})
		}
	}
	return view
}

func (m *testMesh) holders(string) (ids []string) {
	for _, n := range m.nodes {
		if n.ctx.Err() == nil {
			ids = append(ids, n.id)
		}
	}
	return ids
}

func (m *testMesh) node(id string) *testNode {
	return m.nodes[slices.IndexFunc(m.nodes, func(n *testNode) bool { return n.id == id })]
}

// byRole returns the coordinator, and the other nodes.
func (m *testMesh) byRole() (*testNode, []*testNode) {
	first := m.node(m.view().coordinator(testName.Topic, nil))
	return first, slices.DeleteFunc(slices.Clone(m.nodes), func(n *testNode) bool { return n == first })
}

// during returns how many jobs start in some time, and the most that run at once.
func (m *testMesh) during(d time.Duration) (started, most int) {
	m.locked(func() { m.starts, m.most = nil, m.running })
	time.Sleep(d)
	m.locked(func() { started, most = len(m.starts), m.most })
	return started, most
}

// kill stops a node, which the others notice two seconds later.
func (n *testNode) kill() {
	n.stop()
	time.AfterFunc(2*time.Second, func() {
		n.mesh.locked(func() { n.mesh.ended = append(n.mesh.ended, End{ID: n.id, At: time.Now()}) })
	})
}

func (n *testNode) send(ctx context.Context, to string, updates Updates) error {
	m, target := n.mesh, n.mesh.node(to)
	var delay time.Duration
	var cut, lost bool
	m.locked(func() { delay, cut, lost, m.calls = m.delay, m.cut(n.id, to), rand.Float64() < m.loss, m.calls+1 })
	if cut || target.ctx.Err() != nil {
		<-ctx.Done()
		return ctx.Err()
	}
	if !sleep.For(ctx, delay) || lost {
		return errors.New("lost")
	}
	var received Updates
	encoded, err := json.Marshal(updates)
	if err = errors.Join(err, json.Unmarshal(encoded, &received), target.keeper.Receive(n.id, received)); err != nil {
		panic(err)
	}
	sleep.For(ctx, delay)
	return nil
}

func (n *testNode) Visit(f func(Use) bool) {
	n.mesh.locked(func() {
		n.use.Room = n.workers - n.use.InFlight
		if f(n.use) {
			n.dispatch()
		}
	})
}

// change calls f with the channel locked, and starts the jobs that are possible afterwards.
func (n *testNode) change(f func()) {
	n.mesh.locked(func() {
		f()
		n.dispatch()
	})
}

func (n *testNode) publish(jobs int) { n.change(func() { n.use.Waiting += jobs }) }

func (n *testNode) dispatch() {
	m, now := n.mesh, time.Now()
	for n.ctx.Err() == nil {
		a := n.lease.Allow(n.use.InFlight, n.use.Waiting > 0)
		if a.Wait > 0 && n.use.Waiting > 0 {
			n.wait.set(now, now.Add(a.Wait), func() { n.change(func() {}) })
		}
		if a.Count == 0 || n.use.Waiting == 0 || n.use.InFlight >= n.workers {
			return
		}
		n.lease.Spend(1)
		n.use.Waiting, n.use.InFlight, m.running = n.use.Waiting-1, n.use.InFlight+1, m.running+1
		m.most, m.starts = max(m.most, m.running), append(m.starts, now)
		time.AfterFunc(n.work, func() {
			n.change(func() { n.use.InFlight, m.running, n.done = n.use.InFlight-1, m.running-1, n.done+1 })
		})
	}
}

func TestLimitsMeanTheirNumberWhereverTheBacklogIs(t *testing.T) {
	for _, c := range []struct {
		limit       Limit
		least, most int // jobs of 100 ms in 10 s
	}{
		{Limit{InFlight: 1}, 85, 100}, {Limit{InFlight: 7}, 590, 700},
		{Limit{Rate: 0.5}, 5, 5}, {Limit{Rate: 30}, 296, 304}, {Limit{Rate: 500}, 4900, 5052},
		{Limit{InFlight: 2, Rate: 5}, 48, 52}, {Limit{InFlight: 2, Rate: 50}, 160, 200},
	} {
		for _, busy := range []int{1, 3, 20} {
			inMesh(t, max(busy, 3), c.limit, func(m *testMesh) {
				for _, n := range m.nodes[:busy] {
					n.publish(100_000)
				}
				time.Sleep(time.Second)
				started, most := m.during(10 * time.Second)
				if started < c.least || started > c.most || (c.limit.InFlight > 0 && most > c.limit.InFlight) {
					t.Errorf("%+v on %d nodes: %d jobs, %d at once", c.limit, busy, started, most)
				}
				m.locked(func() {
					for _, n := range m.nodes[:busy] {
						if n.done < started/busy/2 {
							t.Errorf("%+v on %d nodes: %s has had %d of %d jobs", c.limit, busy, n.id, n.done, started)
						}
					}
				})
			})
		}
	}
}

func TestMessageAtAnIdleChannelWaitsOnlyForRoundTrips(t *testing.T) {
	for nodes, patience := range map[int]time.Duration{1: 0, 3: 15 * time.Millisecond} {
		inMesh(t, nodes, Limit{InFlight: 1, Rate: 5}, func(m *testMesh) {
			for i := range 9 {
				began := time.Now()
				m.nodes[i%nodes].publish(1)
				time.Sleep(time.Duration(1+i%4) * time.Second)
				m.locked(func() {
					if len(m.starts) != i+1 || m.starts[i].Sub(began) > patience {
						t.Fatalf("on %d nodes, job %d came at %v, and jobs started at %v", nodes, i, began, m.starts)
					}
				})
			}
			time.Sleep(2 * idleTime)
			m.locked(func() { m.calls = 0 })
			time.Sleep(time.Minute)
			m.locked(func() {
				if m.calls > 0 {
					t.Errorf("an idle mesh has made %d calls", m.calls)
				}
			})
		})
	}
}

func TestNodeKeepsOnlyWhatItCanUse(t *testing.T) {
	for name, c := range map[string]struct {
		limit   Limit
		workers int
		relayed bool
		least   int
	}{
		"a worker that hangs":            {Limit{InFlight: 10}, 1, false, 880},
		"one that hangs in half of it":   {Limit{InFlight: 2}, 1, false, 85},
		"no taker on other nodes":        {Limit{InFlight: 10}, 0, true, 880},
		"no taker for a rate":            {Limit{Rate: 30}, 0, true, 290},
		"a hung worker, and a slow rate": {Limit{InFlight: 2, Rate: 1}, 1, false, 9},
	} {
		inMesh(t, 3, c.limit, func(m *testMesh) {
			stuck := m.nodes[0]
			stuck.change(func() {
				stuck.work, stuck.workers, stuck.use.Relayed, stuck.use.Waiting = time.Hour, c.workers, c.relayed, 100
			})
			time.Sleep(time.Second)
			m.nodes[1].publish(10_000)
			m.nodes[2].publish(10_000)
			time.Sleep(2 * time.Second)
			started, _ := m.during(10 * time.Second)
			m.locked(func() {
				if fewest := min(m.nodes[1].done, m.nodes[2].done); started < c.least || fewest < started/3 {
					t.Errorf("%s: the others have started %d jobs, and one of them %d", name, started, fewest)
				}
			})
		})
	}
}

func TestLimitOutlivesItsCoordinator(t *testing.T) {
	inMesh(t, 4, Limit{InFlight: 3}, func(m *testMesh) {
		for _, n := range m.nodes {
			n.change(func() { n.work, n.use.Waiting = 700*time.Millisecond, 1000 })
		}
		for range 2 {
			time.Sleep(time.Second)
			coordinator, _ := m.byRole()
			coordinator.kill()
			if _, most := m.during(5 * time.Second); most > 3 {
				t.Errorf("%d jobs ran at once", most)
			}
			if started, most := m.during(7 * time.Second); most != 3 || started < 28 {
				t.Errorf("afterwards %d jobs started, %d at once", started, most)
			}
		}
	})
}

func TestNewCoordinatorKeepsToASlowRate(t *testing.T) {
	inMesh(t, 3, Limit{Rate: 1.0 / 60}, func(m *testMesh) {
		coordinator, others := m.byRole()
		others[0].publish(10)
		others[1].publish(10)
		time.Sleep(time.Second)
		coordinator.kill()
		early, _ := m.during(55 * time.Second)
		if due, _ := m.during(15 * time.Second); early != 0 || due != 1 {
			t.Errorf("%d jobs started too early, and %d after a minute", early, due)
		}
	})
}

func TestStraysCountOnce(t *testing.T) {
	inMesh(t, 3, Limit{InFlight: 5}, func(m *testMesh) {
		witness, leader := m.nodes[1], m.nodes[2]
		witness.change(func() { witness.use.Strays = 2; witness.lease.Changed() })
		m.nodes[0].publish(1000)
		if _, most := m.during(time.Second); most != 3 {
			t.Errorf("%d jobs ran beside two strays", most)
		}
		leader.change(func() { leader.use.InFlight, leader.use.Adopted = 2, 2 })
		time.Sleep(time.Second)
		if _, most := m.during(time.Second); most != 3 {
			t.Errorf("%d jobs ran beside two adopted strays", most)
		}
	})
}

func TestLostUpdatesNeverAddToALimit(t *testing.T) {
	inMesh(t, 5, Limit{InFlight: 3, Rate: 20}, func(m *testMesh) {
		m.locked(func() { m.loss, m.delay = 0.1, 5*time.Millisecond })
		for _, n := range m.nodes {
			n.publish(1000)
		}
		if started, most := m.during(30 * time.Second); most > 3 || started > 604 || started < 100 {
			t.Errorf("%d jobs started, %d at once", started, most)
		}
	})
}

func TestNodesThatCannotReachTheCoordinatorFindAnother(t *testing.T) {
	inMesh(t, 4, Limit{InFlight: 2}, func(m *testMesh) {
		coordinator, _ := m.byRole()
		for _, n := range m.nodes {
			n.publish(1000)
		}
		time.Sleep(time.Second)
		m.locked(func() { m.cut = func(from, to string) bool { return from == coordinator.id || to == coordinator.id } })
		time.Sleep(10 * time.Second)
		if _, most := m.during(time.Second); most != 4 {
			t.Errorf("%d jobs ran at once, want the limit on each side", most)
		}
		m.locked(func() { m.cut = func(_, _ string) bool { return false } })
		time.Sleep(4 * time.Second)
		if _, most := m.during(time.Second); most != 2 {
			t.Errorf("%d jobs ran at once after the cut", most)
		}
	})
}

func TestSidecarsCoordinateOnlyAmongThemselves(t *testing.T) {
	mesh := Mesh{Live: []Member{{"a", false}, {"b", true}, {"c", false}, {"d", true}}}
	var got string
	for _, topic := range []string{"t0", "t1", "t2", "t3", "t4", "t5", "t6", "t7"} {
		got += mesh.coordinator(topic, nil)
	}
	if want := "aacaaccc"; got != want { // releases must agree on these
		t.Errorf("the coordinators are %s, want %s", got, want)
	}
}

func FuzzUpdates(f *testing.F) {
	f.Add(`[{"topic":"t","channel":"c","report":{"limit":{"in_flight":2,"rate":1e300},"wanted":9223372036854775807,"in_flight":1,"tokens":1e300}}]`)
	f.Add(`[{"topic":"t","channel":"c","grant":{"term":1,"seq":1,"slots":-1}},{"topic":"t","channel":"c"}]`)
	f.Fuzz(func(t *testing.T, text string) {
		var updates Updates
		if json.Unmarshal([]byte(text), &updates) != nil {
			return
		}
		inMesh(t, 2, Limit{InFlight: 2, Rate: 5}, func(m *testMesh) {
			for i, n := range m.nodes {
				n.publish(5)
				_ = n.keeper.Receive(m.nodes[1-i].id, updates) // it may refuse them, but must neither panic nor spin
			}
			time.Sleep(time.Second)
		})
	})
}
