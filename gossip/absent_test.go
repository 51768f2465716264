package gossip

import (
	"context"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Owners takes the counter of an owner for its generation.
func (s *counterState) Owners(digest []byte) iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		for r := (reader{rest: digest}); len(r.rest) > 0 && !r.bad; {
			if !yield(r.text(), r.uint64()) {
				return
			}
		}
	}
}

// leaveEmpty stops a node, and does what the state of each witness does then.
func (s *sim) leaveEmpty(n *simNode, witnesses ...*simNode) {
	n.stop()
	time.Sleep(2 * time.Second)
	for _, w := range witnesses {
		w.SetLastRun(n.cfg.ID, 1, true, true)
	}
}

// dialCounter counts the dials to addresses in a range.
type dialCounter struct {
	Network
	to    netip.Prefix
	dials *atomic.Int64
}

func (c dialCounter) Dial(ctx context.Context, address string) (net.Conn, error) {
	if c.to.Contains(netip.MustParseAddrPort(address).Addr()) {
		c.dials.Add(1)
	}
	return c.Network.Dial(ctx, address)
}

func TestSimOnlyAnEmptyLeaverIsForgottenEarly(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		s.startMesh(5)
		a, b, holding, empty := s.nodes[0], s.nodes[1], s.nodes[3], s.nodes[4]
		s.crash(s.nodes[2])
		holding.stop()
		s.leaveEmpty(empty, a)
		a.SetLastRun(holding.cfg.ID, 1, true, false)
		time.Sleep(forgetEmptyAfter - time.Minute)
		if a.Forgotten(empty.cfg.ID) {
			t.Error("forgotten while it may still be restarting")
		}
		time.Sleep(2 * time.Minute)
		for _, n := range []*simNode{a, b} {
			if !n.Forgotten(empty.cfg.ID) || len(n.Missing()) != 2 {
				t.Errorf("%s misses %v", n.name, n.Missing())
			}
		}
	})
}

func TestSimReturningNodeLearnsOfDeparturesFromANewcomer(t *testing.T) {
	simulate(t, 2, func(s *sim) {
		file := filepath.Join(s.t.TempDir(), "members")
		s.startMesh(3)
		witness, empty, holding := s.nodes[0], s.nodes[1], s.nodes[2]
		away := s.start("away", "10.0.1.1", func(c *Config) { c.MembersFile = file })
		s.waitConverged(10*time.Second, s.nodes...)
		away.stop()
		time.Sleep(2 * time.Second)
		holding.stop()
		s.leaveEmpty(empty, witness)
		witness.SetLastRun(holding.cfg.ID, 1, false, false) // only its goodbye has arrived
		time.Sleep(forgetEmptyAfter + time.Minute)

		newcomer := s.add("newcomer")
		s.within(10*time.Second, "the goodbye at the newcomer", func() bool { return s.status(newcomer, holding.cfg.ID) == Left })
		witness.stop()
		time.Sleep(2 * time.Second)
		away = s.start("away", "10.0.1.1", func(c *Config) { c.MembersFile, c.Seeds = file, []string{newcomer.Addr()} })
		s.within(10*time.Second, "the empty leaver forgotten", func() bool { return away.Forgotten(empty.cfg.ID) })
	})
}

func TestSimLaterRunIsNotForgottenWithAnEmptyOne(t *testing.T) {
	simulate(t, 3, func(s *sim) {
		s.startMesh(3)
		a, cutOff, pod := s.nodes[0], s.nodes[1], s.nodes[2]
		s.leaveEmpty(pod, a, cutOff)
		cutOff.host.Freeze()
		pod = s.start(pod.name, pod.ip, nil)
		pod.publish()
		pod.publish()
		s.waitEqual(10*time.Second, a, pod)
		s.crash(pod)
		time.Sleep(time.Minute)
		a.SetLastRun(pod.cfg.ID, 2, false, false)
		time.Sleep(forgetEmptyAfter)
		if !cutOff.Forgotten(pod.cfg.ID) {
			t.Fatal("the node that is cut off has not forgotten the first run")
		}
		cutOff.host.Thaw()
		s.waitEqual(time.Minute, a, cutOff)
		time.Sleep(10 * time.Second)
		if s.status(a, pod.cfg.ID) != Dead || cutOff.Forgotten(pod.cfg.ID) {
			t.Errorf("a node that crashed is forgotten:%s", s.views())
		}
	})
}

func TestSimLastWordPassesAMemberThatHangs(t *testing.T) {
	simulate(t, 4, func(s *sim) {
		s.startMesh(4)
		time.Sleep(3 * time.Second)
		leaver, rest := s.nodes[0], s.nodes[1:]
		leaver.stop()
		leaver.done <- <-leaver.done
		for _, n := range rest {
			if n.cfg.ID == leaver.lastPeers[0].ID {
				n.host.Freeze()
				defer n.host.Thaw()
				rest = without(rest, n)
			}
		}
		leaver.publish()
		if err := leaver.SayLastWord(s.t.Context()); err != nil {
			t.Fatal(err)
		}
		s.waitEqual(10*time.Millisecond, leaver, rest[0], rest[1])
	})
}

func TestSimSeedsComeBeforeDepartedMembers(t *testing.T) {
	for _, empty := range []bool{false, true} {
		simulate(t, 5, func(s *sim) {
			s.startMesh(2)
			file := filepath.Join(s.t.TempDir(), "members")
			earlier := New(Config{ID: "id-n", Name: "n", MembersFile: file})
			for i := range 3000 {
				addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 9, byte(i >> 8), byte(i)}), 4155)
				earlier.table.remember(knownMember{addr: addr, ID: fmt.Sprint(i), LostAt: time.Now().Unix(), Left: empty, Empty: empty})
			}
			earlier.identity.merge(meshID{number: 1})
			earlier.membersFile.save(earlier.node)

			var dials atomic.Int64
			n := s.start("n", "10.0.1.1", func(c *Config) {
				c.MembersFile, c.Network = file, dialCounter{c.Network, netip.MustParsePrefix("10.9.0.0/16"), &dials}
			})
			s.waitConverged(time.Second, s.nodes...)
			time.Sleep(5 * time.Second)
			dials.Store(0)
			time.Sleep(time.Minute)
			if sought := dials.Load() > 0; sought == empty || len(n.Missing()) != 3000 {
				t.Errorf("left empty: %t; %d dials to %d members", empty, dials.Load(), len(n.Missing()))
			}
		})
	}
}

func TestSimFailedLookUpIsRepeatedSoonAfterAStart(t *testing.T) {
	simulate(t, 6, func(s *sim) {
		s.startMesh(2)
		dns := &fakeResolver{ips: map[string][]string{}}
		s.start("n", "10.0.1.1", func(c *Config) { c.Seeds, c.Resolver = []string{"mesh"}, dns })
		time.Sleep(1500 * time.Millisecond)
		dns.set("mesh", s.nodes[0].ip)
		s.waitConverged(time.Second, s.nodes...)
	})
}

func TestBeatVisitsOnlyLinkedMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTableFixture(t)
		for i := range 2000 {
			m := meta{id: fmt.Sprint(i), name: fmt.Sprint(i), instance: 1}
			s.markListed(m, memberAddr)
			if i%2 == 0 {
				s.markUnlisted(m.peerName(), m)
			}
		}
		s.advance(time.Minute)
		if len(s.watched) != 1 || s.countReachable() != 1001 || time.Until(s.nextExpiry) < forgetAfter-time.Hour {
			t.Errorf("%d of %d live members are watched; absent ones are visited in %v", len(s.watched), s.countReachable(), time.Until(s.nextExpiry))
		}
	})
}

func TestLatestForgottenMembersAreKept(t *testing.T) {
	s := newTableFixture(t)
	for age := 2 * maxForgotten; age > 0; age-- {
		s.forget(departure{id: fmt.Sprint(age), age: time.Duration(age) * time.Second})
	}
	if len(s.forgotten) > maxForgotten || !s.isForgotten("1") || !s.isForgotten(fmt.Sprint(maxForgotten/2)) {
		t.Errorf("%d are kept, or not the latest", len(s.forgotten))
	}
}

func TestSimLargeMeshComparesRarelyWhileItChanges(t *testing.T) {
	simulate(t, 7, func(s *sim) {
		s.startMesh(2)
		a, b := s.nodes[0], s.nodes[1]
		for i := range 1000 {
			a.table.markListed(meta{id: fmt.Sprint(i), name: fmt.Sprint(i), instance: 1}, memberAddr)
		}
		before := a.Stats().Syncs
		for range 100 {
			b.state.bump(b.cfg.ID)
			time.Sleep(40 * time.Millisecond)
		}
		if syncs := a.Stats().Syncs - before; syncs < 2 || syncs > 7 {
			t.Errorf("%d comparisons in 4 s", syncs)
		}
	})
}

func TestSimExtraLinkLastsAsLongAsItsCall(t *testing.T) {
	skipShort(t)
	simulate(t, 8, func(s *sim) {
		s.fewLinks = true
		s.startMesh(24)
		time.Sleep(8 * time.Second)
		for _, a := range s.nodes {
			for _, b := range without(s.nodes, a) {
				if a.links.get(b.cfg.ID) != nil {
					continue
				}
				b.Handle("slow", func(context.Context, string, []byte) ([]byte, error) {
					time.Sleep(2 * a.profile.idle)
					return nil, nil
				})
				if _, err := a.Call(s.t.Context(), b.cfg.ID, "slow", nil); err != nil {
					t.Error(err)
				}
				s.within(2*a.profile.idle, "the end of the link", func() bool { return a.links.get(b.cfg.ID) == nil })
				return
			}
		}
		t.Error("all pairs are linked")
	})
}

// deafNetwork drops all packets that arrive.
type deafNetwork struct{ Network }

func (n deafNetwork) ListenPacket(address string) (net.PacketConn, error) {
	conn, err := n.Network.ListenPacket(address)
	return deafConn{conn}, err
}

type deafConn struct{ net.PacketConn }

func (c deafConn) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		if _, _, err := c.PacketConn.ReadFrom(b); err != nil {
			return 0, nil, err
		}
	}
}

func TestSimMemberThatOnlyTheStateKnowsIsFound(t *testing.T) {
	simulate(t, 9, func(s *sim) {
		seed := s.add("seed")
		deaf := s.start("deaf", "10.0.1.1", func(c *Config) { c.Network, c.LinkBind = deafNetwork{c.Network}, "" })
		time.Sleep(2 * time.Second)
		late := s.start("late", "10.0.1.2", func(c *Config) { c.Seeds = []string{seed.Addr()} })
		deaf.Expect(late.cfg.ID, time.Now())
		deaf.SetLastRun(late.cfg.ID, 1, false, false)
		s.within(5*time.Second, "the new member", func() bool { return deaf.Alive(late.cfg.ID) })
	})
}

func TestMembersOutliveTheTimeThatTheMeshWasOff(t *testing.T) {
	for _, off := range []time.Duration{forgetAfter - time.Minute, 10 * forgetAfter} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{ID: "id-n", Name: "n", MembersFile: filepath.Join(t.TempDir(), "members")}
			earlier := New(cfg)
			earlier.table.remember(knownMember{addr: memberAddr, ID: "other", LostAt: time.Now().Unix(), Left: true})
			earlier.identity.merge(meshID{number: 1})
			earlier.membersFile.save(earlier.node)
			time.Sleep(off)

			n := New(cfg)
			n.membersFile.load(n.node)
			if gone := n.table.expireAbsent(time.Now().Add(rememberAfterStart - time.Minute)); len(gone) > 0 || len(n.Missing()) != 1 {
				t.Errorf("after %v the member is forgotten early", off)
			}
			if gone := n.table.expireAbsent(time.Now().Add(rememberAfterStart)); len(gone) != 1 {
				t.Errorf("after %v a member that stays away is not forgotten", off)
			}
		})
	}
}
