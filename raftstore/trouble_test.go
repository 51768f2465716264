package raftstore

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/registry"
)

// troubles lists the faults that must not lose anything acknowledged. Each is over when it returns. Those that allow another fault in
// the middle call more.
var troubles = map[string]func(s *sim, n *simNode, rng *rand.Rand, more func()){
	"crash": func(s *sim, n *simNode, rng *rand.Rand, _ func()) {
		n.crash()
		sleepUpTo(rng, 40*time.Second) // longer than the grace, at times
		s.start(n.index(), n.expect)
	},
	"crash of several": func(s *sim, n *simNode, rng *rand.Rand, more func()) {
		other := s.nodes[(n.index()+1+rng.IntN(s.size-1))%s.size]
		n.crash()
		other.crash()
		sleepUpTo(rng, 15*time.Second)
		s.start(n.index(), n.expect)
		sleepUpTo(rng, 3*time.Second)
		s.start(other.index(), other.expect)
	},
	"wiped disk": func(s *sim, n *simNode, rng *rand.Rand, _ func()) {
		if s.safeToWipe(n) {
			n.crash()
			n.wipe()
			sleepUpTo(rng, 5*time.Second)
			s.start(n.index(), n.expect)
		}
	},
	"partition": func(s *sim, n *simNode, rng *rand.Rand, more func()) {
		k := 1 + rng.IntN(s.size-1)
		at := slices.Clone(s.nodes[:s.size])
		rng.Shuffle(len(at), func(i, j int) { at[i], at[j] = at[j], at[i] })
		s.split(at[:k], at[k:])
		sleepUpTo(rng, 45*time.Second)
		more()
		sleepUpTo(rng, 5*time.Second)
		s.heal()
	},
	"one-way cut": func(s *sim, n *simNode, rng *rand.Rand, more func()) {
		s.cut(n, s.nodes[(n.index()+1+rng.IntN(s.size-1))%s.size])
		sleepUpTo(rng, 20*time.Second)
		more()
		s.heal()
	},
	"all restart at new addresses": func(s *sim, n *simNode, rng *rand.Rand, _ func()) {
		all := s.running()
		for _, n := range all {
			n.crash()
		}
		sleepUpTo(rng, 5*time.Second)
		rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, n := range all {
			s.start(n.index(), n.expect)
			sleepUpTo(rng, 2*time.Second)
		}
	},
	"stop of the leader": func(s *sim, n *simNode, rng *rand.Rand, _ func()) {
		if l := s.leader(); l != nil {
			l.halt()
			sleepUpTo(rng, 2*time.Second)
			s.start(l.index(), l.expect)
		}
	},
	"loss": func(s *sim, n *simNode, rng *rand.Rand, more func()) {
		s.net.SetLoss(rng.IntN(150))
		sleepUpTo(rng, 10*time.Second)
		more()
		s.net.SetLoss(0)
	},
	"lost answers": func(s *sim, n *simNode, rng *rand.Rand, more func()) {
		s.losing.Store(true)
		sleepUpTo(rng, 10*time.Second)
		more()
		s.losing.Store(false)
	},
	"disk that hangs": func(s *sim, n *simNode, rng *rand.Rand, more func()) {
		heal := n.gate.hang()
		sleepUpTo(rng, 25*time.Second)
		more()
		heal()
	},
	"step of a clock": func(s *sim, n *simNode, rng *rand.Rand, _ func()) {
		n.disk.setClockOffset(time.Duration(rng.IntN(20_000)-10_000) * time.Hour)
	},
}

func sleepUpTo(rng *rand.Rand, most time.Duration) {
	time.Sleep(time.Duration(rng.Int64N(int64(most))))
}

// trouble injects one fault, and sometimes another one in the middle of it. It returns their names.
func (s *sim) trouble(rng *rand.Rand, depth int) (story string) {
	all := slices.Sorted(maps.Keys(troubles))
	what := all[rng.IntN(len(all))]
	n := s.nodes[rng.IntN(s.size)]
	story = what + " at " + n.name
	troubles[what](s, n, rng, func() {
		if depth < 2 && rng.IntN(2) == 0 {
			story += " [" + s.trouble(rng, depth+1) + "]"
		}
	})
	return story
}

// safeToWipe reports whether the group can lose this disk: two others have all that is committed.
func (s *sim) safeToWipe(n *simNode) bool {
	l := s.leader()
	if l == nil || (l == n && len(s.running()) < 3) {
		return false
	}
	if err := l.ReadBarrier(context.Background()); err != nil {
		return false
	}
	leads := l.group.Load()
	if leads == nil {
		return false
	}
	voters, inStep := 0, 0
	for _, v := range l.Status().Servers {
		if !v.Voter {
			continue
		}
		voters++
		other := s.byName(v.Name)
		if other == nil || !v.Alive || other == n {
			continue
		}
		if r := other.group.Load(); r != nil && r.raft.LastIndex() >= leads.raft.CommitIndex() {
			inStep++
		}
	}
	return inStep > voters/2
}

// chaos runs four candidates, of which three vote, and one follower. Clients keep working through all
// kinds of faults; afterwards every node must have exactly the committed commands.
func chaos(s *sim, seed uint64, h *history) {
	const candidates = 4
	s.size = candidates + 1
	for i := range s.size {
		s.start(i, map[bool]int{true: 3, false: 0}[i < candidates])
	}
	s.formed(3, 1)
	done := make(chan struct{})
	var clients sync.WaitGroup
	for who := range 3 {
		rng := rand.New(rand.NewPCG(seed, uint64(100+who)))
		clients.Go(func() { s.client(who, rng, h, done) })
	}
	for range s.rounds {
		sleepUpTo(s.rng, 8*time.Second)
		s.t.Log(s.trouble(s.rng, 0))
	}
	s.within(time.Minute, "a write after all trouble", func() bool {
		_, err := s.nodes[candidates].do(h.nextID(), "create", "last")
		return err == nil
	})
	close(done)
	clients.Wait()
	s.waitAgreed()
	for _, n := range s.running() {
		if !n.ledger.has("last") {
			s.t.Errorf("%s lacks what was written last", n.name)
		}
	}
	s.linearizable(h)
}

func TestGroupSurvivesTrouble(t *testing.T) {
	if testing.Short() {
		*seeds = 1
	}
	for seed := *first; seed < *first+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simulate(t, seed, func(s *sim) { chaos(s, seed, &history{}) })
		})
	}
}

// findings collects the failures of a simulation that is expected to fail.
type findings struct {
	testing.TB
	mu  sync.Mutex
	all []string
}

func (f *findings) Helper()             {}
func (f *findings) Log(...any)          {}
func (f *findings) Logf(string, ...any) {}

func (f *findings) Errorf(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all = append(f.all, fmt.Sprintf(format, args...))
}

func (f *findings) Fatalf(format string, args ...any) {
	f.Errorf(format, args...)
	runtime.Goexit()
}

func (f *findings) Fatal(args ...any) { f.Fatalf("%s", fmt.Sprint(args...)) }

// chaosFailures returns the failures that chaos reports after the simulation was broken on purpose.
func chaosFailures(t *testing.T, seed uint64, h *history, breaks func(*sim)) []string {
	f := &findings{TB: t}
	simulate(t, seed, func(s *sim) {
		s.t, s.truth.t, s.rounds = f, f, 4
		breaks(s)
		done := make(chan struct{})
		go func() {
			defer close(done)
			chaos(s, seed, h)
		}()
		<-done
	})
	return f.all
}

// each calls do repeatedly for all running stores.
func (s *sim) each(do func(*Store)) {
	s.runs.Go(func() {
		for !s.over.Load() {
			for _, n := range s.running() {
				s.mu.Lock()
				st := n.Store
				s.mu.Unlock()
				if st != nil {
					do(st)
				}
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// A passing simulation proves nothing unless it fails when something is broken.
func TestSimulationFindsInjectedBugs(t *testing.T) {
	if testing.Short() {
		t.Skip("takes dozens of simulations")
	}
	for what, breaks := range map[string]func(*sim, *history){
		"reads that do not ask the leader": func(_ *sim, h *history) { h.stale = true },
		"a node that forgets one delete": func(s *sim, _ *history) {
			s.breaks = func(n *simNode) func(*ledger, *ledgerCommand) {
				return func(_ *ledger, c *ledgerCommand) {
					if n.name == "n2" && c.Op == "delete" && c.ID%5 == 0 {
						c.Op, c.Proposal = "read", nil
					}
				}
			}
		},
		"a catalog that pauses what it should not": func(s *sim, _ *history) {
			s.breaks = func(*simNode) func(*ledger, *ledgerCommand) {
				return func(l *ledger, c *ledgerCommand) {
					if c.Op == "resume" {
						c.Proposal = l.catalog.Intents.Proposal(registry.Intent{Kind: registry.Pause, Topic: c.Name, Paused: true})
					}
				}
			}
		},
		"answers that are not remembered": func(s *sim, _ *history) {
			s.each(func(st *Store) {
				st.replica.mu.Lock()
				defer st.replica.mu.Unlock()
				st.replica.answers = newAnswers()
			})
		},
		"a disk that loses what it wrote last": func(s *sim, _ *history) { s.lying = true },
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(20) {
				h := &history{}
				if all := chaosFailures(t, seed+1, h, func(s *sim) { breaks(s, h) }); len(all) > 0 {
					t.Logf("found with seed %d: %.300s", seed+1, all[0])
					return
				}
			}
			t.Error("20 simulations found nothing wrong")
		})
	}
}
