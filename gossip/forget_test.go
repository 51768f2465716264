package gossip

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func (s *sim) status(n *simNode, id string) Status {
	m, _ := n.table.member(id)
	return m.Status
}

func TestSimForgetReachesAllMembers(t *testing.T) {
	simulate(t, 21, func(s *sim) {
		s.startMesh(5)
		a, gone, away := s.nodes[0], s.nodes[3], s.nodes[4]
		if err := a.Forget(gone.cfg.ID); !errors.Is(err, ErrAlive) {
			t.Errorf("forget a live member: got %v, want ErrAlive", err)
		}
		if err := a.Forget(a.cfg.ID); !errors.Is(err, ErrAlive) {
			t.Errorf("forget itself: got %v, want ErrAlive", err)
		}
		s.crash(gone)
		time.Sleep(20 * time.Second)
		s.net.Split(hosts(s.nodes[:3]), hosts([]*simNode{away}))
		time.Sleep(time.Minute)
		if err := a.Forget(gone.cfg.ID); err != nil {
			t.Fatal(err)
		}
		s.within(100*time.Millisecond, "forgotten by the connected nodes", func() bool {
			return !slices.ContainsFunc(s.nodes[:3], func(n *simNode) bool { return s.status(n, gone.cfg.ID) != 0 })
		})
		if s.status(away, gone.cfg.ID) != Dead {
			t.Error("it is forgotten on the other side of a partition")
		}
		s.net.Heal()
		s.within(10*time.Second, "forgotten by the node that was cut off", func() bool { return s.status(away, gone.cfg.ID) == 0 })
		again := s.start(gone.name, gone.ip, nil)
		rest := append(slices.Clone(s.nodes[:3]), away, again)
		s.waitConverged(10*time.Second, rest...)
		if a.Forgotten(again.cfg.ID) {
			t.Error("still forgotten")
		}
	})
}

func TestSimANodeThatIsReplacedOrRetiredIsForgotten(t *testing.T) {
	simulate(t, 22, func(s *sim) {
		s.startMesh(3)
		lost := s.nodes[2]
		retired := s.start("retired", "10.0.0.9", func(c *Config) { c.Retired = func() bool { return true } })
		s.waitConverged(10*time.Second, s.nodes...)
		retired.stop()
		rest := s.nodes[:2]
		forgotten := func(id string) func() bool {
			return func() bool {
				return !slices.ContainsFunc(rest, func(n *simNode) bool { return !n.Forgotten(id) || s.status(n, id) != 0 })
			}
		}
		s.within(100*time.Millisecond, "the retired node forgotten", forgotten(retired.cfg.ID))
		s.crash(lost)
		wiped := s.start(lost.name, lost.ip, func(c *Config) { c.ID = "id-after-the-wipe" })
		s.within(10*time.Second, "the node before the wipe forgotten", forgotten(lost.cfg.ID))
		s.waitConverged(10*time.Second, rest[0], rest[1], wiped)
	})
}

func TestSimMissingMembersSurviveARestart(t *testing.T) {
	simulate(t, 24, func(s *sim) {
		file := filepath.Join(s.t.TempDir(), "members")
		with := func(c *Config) { c.MembersFile = file }
		s.startMesh(3)
		n := s.start("n", "10.0.0.9", with)
		s.waitConverged(10*time.Second, s.nodes...)
		died := time.Now().Add(-time.Hour)
		n.Expect("id-unmet", died)
		n.Expect("id-n02", died) // which is alive
		s.nodes[1].stop()
		s.crash(s.nodes[2])
		time.Sleep(time.Minute)
		expected := func(n *simNode) {
			missing := n.Missing()
			if len(missing) != 3 || missing["id-unmet"].Unix() != died.Unix() || missing["id-n01"].Before(died) || missing["id-n02"].Before(died) {
				s.t.Errorf("missing: %v", missing)
			}
		}
		expected(n)
		s.crash(n)
		again := s.start("n", "10.0.0.9", with)
		s.waitConverged(10*time.Second, s.nodes[0], again)
		expected(again)
		if len(again.Members()) != 3 || s.status(again, "id-n01") != Left {
			s.t.Errorf("got members %v, want two live ones and the one that left", again.Members())
		}
	})
}

// In a large mesh most members have no link to the one that leaves.
func TestSimAGoodbyeReachesMembersWithoutALink(t *testing.T) {
	skipShort(t)
	simulate(t, 23, func(s *sim) {
		s.fewLinks = true
		s.startMesh(30)
		time.Sleep(10 * time.Second)
		leaving := s.nodes[15]
		rest := without(s.nodes, leaving)
		leaving.stop()
		s.within(100*time.Millisecond, "the goodbye everywhere", func() bool {
			return !slices.ContainsFunc(rest, func(n *simNode) bool { return s.status(n, leaving.cfg.ID) != Left })
		})
		time.Sleep(time.Minute)
		for _, n := range rest {
			if got := s.status(n, leaving.cfg.ID); got != Left {
				t.Errorf("%s: got status %s, want left", n.name, got)
			}
		}
	})
}

func TestSimARestartShowsHowTheRunBeforeEnded(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		s.startMesh(2)
		observer, n := s.nodes[0], s.nodes[1]
		for _, clean := range []bool{true, false, true} {
			if clean {
				n.stop()
			} else {
				s.crash(n)
			}
			time.Sleep(time.Second)
			n = s.start(n.name, n.ip, func(c *Config) { c.Seeds = []string{observer.ip + ":4155"} })
			time.Sleep(time.Second)
			if m, _ := observer.table.member(n.cfg.ID); m.Status != Alive || m.AfterGoodbye != clean {
				t.Errorf("got %s and after a goodbye: %v, want %v", m.Status, m.AfterGoodbye, clean)
			}
		}
	})
}

// rejoinRecorder records the generations that Rejoin gets.
type rejoinRecorder struct {
	State
	forgotten []uint64
}

func (r *rejoinRecorder) Rejoin(forgotten uint64) { r.forgotten = append(r.forgotten, forgotten) }

func TestForgottenNodeRejoinsUnlessItIsLeaving(t *testing.T) {
	state, l := new(rejoinRecorder), &link{membership: new(membership)}
	n := &node{cfg: Config{ID: "self", State: state}}
	for i, isLeaving := range []bool{false, true} {
		l.membership.leaving.Store(isLeaving)
		if err := n.handleForget(l, binary.BigEndian.AppendUint64(appendText(nil, "self"), uint64(i+1))); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(state.forgotten, []uint64{1}) {
		t.Errorf("the node has rejoined after the forgets of the generations %v", state.forgotten)
	}
}
