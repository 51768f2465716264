package gossip

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// stand is a table with a member in it, at different times of its life.
type stand struct {
	*table
	t       *testing.T
	changes int
	other   *link // of a member that talks all the time: a node that hears nobody judges differently
	alone   bool  // it does not
}

var at = netip.MustParseAddrPort("10.0.0.1:4155")

func who(instance uint64) meta {
	return meta{id: "id", name: "name", instance: instance, link: netip.MustParseAddrPort("10.0.0.1:4156")}
}

var other = meta{id: "other", name: "other", instance: 9}

func newStand(t *testing.T) *stand {
	s := &stand{t: t}
	s.table = newTable(2*time.Second, 0, func() { s.changes++ })
	s.other = new(linker).newLink(nil, nil, meta{id: other.id, name: other.name, instance: other.instance}, true)
	s.markLinked(other, netip.MustParseAddrPort("10.0.0.9:4155"), s.other)
	return s
}

func (s *stand) link(instance uint64) *link {
	l := new(linker).newLink(nil, nil, meta{id: "id", name: "name", instance: instance}, true)
	s.markLinked(who(instance), at, l)
	return l
}

// sweep does what the linker does.
func (s *stand) sweep() {
	for _, id := range s.table.sweep() {
		s.forget(id)
	}
}

func (s *stand) hear(l *link) { l.lastRead.Store(int64(time.Since(l.created))); s.sweep() }

// lonely is when nobody talks any more.
func (s *stand) lonely() {
	s.markUnlinked(s.other)
	s.alone = true
	s.pass(s.silence)
}

// pass lets time go by.
func (s *stand) pass(d time.Duration) {
	for ; d > 0; d -= time.Second {
		time.Sleep(min(d, time.Second))
		if !s.alone {
			s.hear(s.other)
		}
		s.sweep()
	}
}

func (s *stand) is(want Status) {
	s.t.Helper()
	if !s.alone {
		s.hear(s.other)
	}
	s.sweep()
	m, ok := s.member("id")
	if want == 0 && !ok {
		return
	}
	if !ok || m.Status != want || s.isAlive("id") != want.Alive() {
		s.t.Errorf("%s, alive %v; want %s", m.Status, s.isAlive("id"), want)
	}
}

func TestVerdicts(t *testing.T) {
	tests := map[string]func(*stand){
		"whom memberlist lists is alive, and dead when it does not any more": func(s *stand) {
			s.markListed(who(1), at)
			s.is(Alive)
			s.markUnlisted(who(1).peerName(), who(1))
			s.is(Dead)
		},
		"a link alone keeps alive, as long as it talks": func(s *stand) {
			l := s.link(1)
			s.is(Alive)
			time.Sleep(1900 * time.Millisecond)
			s.is(Alive)
			time.Sleep(200 * time.Millisecond)
			s.is(Dead)
			s.hear(l)
			s.is(Alive)
		},
		"a silent link makes a suspect of whom memberlist lists": func(s *stand) {
			s.markListed(who(1), at)
			s.link(1)
			time.Sleep(3 * time.Second)
			s.is(Suspect)
		},
		"a goodbye is final for that process": func(s *stand) {
			s.markListed(who(1), at)
			l := s.link(1)
			s.markLeft("id", 1)
			s.hear(l)
			s.is(Left)
			s.markListed(who(2), at)
			s.is(Alive)
		},
		"a refused connection is death, until memberlist takes it back": func(s *stand) {
			s.markListed(who(1), at)
			s.markEnded("id", 1)
			s.is(Dead)
			s.markListed(who(1), at) // what it believed before
			s.is(Dead)
			s.markUnlisted(who(1).peerName(), who(1))
			s.markListed(who(1), at)
			s.is(Alive)
		},
		"a refused connection is death, unless there is an answer long after it": func(s *stand) {
			s.markListed(who(1), at)
			s.markEnded("id", 1)
			s.markAnswered(who(1).peerName())
			s.is(Dead)
			time.Sleep(2 * proofDelay)
			s.markAnswered(who(1).peerName())
			s.is(Alive)
		},
		"silence that all agree upon is death, until the link talks": func(s *stand) {
			s.markListed(who(1), at)
			l := s.link(1)
			time.Sleep(1500 * time.Millisecond)
			s.markSilent("id", 1)
			s.is(Dead)
			time.Sleep(time.Millisecond)
			s.hear(l)
			s.is(Alive)
		},
		"a verdict on an old process does not touch the new one": func(s *stand) {
			s.markListed(who(1), at)
			s.markListed(who(2), at)
			s.markEnded("id", 1)
			s.markUnlisted(who(1).peerName(), who(1))
			s.is(Alive)
			if m, _ := s.member("id"); m.Instance != 2 || len(s.byID["id"].procs) != 1 || len(s.byPeer) != 2 {
				s.t.Errorf("shown is %d of %d", m.Instance, len(s.byID["id"].procs))
			}
		},
		"of two links the one that lost changes nothing": func(s *stand) {
			old := s.link(1)
			s.link(1)
			s.markUnlinked(old)
			if m, _ := s.member("id"); !m.Linked {
				s.t.Error("the link is gone")
			}
			lost := new(linker).newLink(nil, nil, meta{id: "id", instance: 1}, true)
			lost.cancel()
			s.markLinked(who(1), at, lost)
			if s.byID["id"].procs[1].link == lost {
				s.t.Error("a closed link took the place of another")
			}
		},
		"the dead are remembered for three days": func(s *stand) {
			s.markListed(who(1), at)
			s.markUnlisted(who(1).peerName(), who(1))
			time.Sleep(forgetAfter - time.Hour)
			s.is(Dead)
			time.Sleep(2 * time.Hour)
			s.is(0)
			if len(s.byPeer) != 1 {
				s.t.Error("something is left")
			}
		},
		"a forgotten member that is alive by hearsay goes when it is dead": func(s *stand) {
			s.markListed(who(1), at)
			s.forget("id")
			s.is(Alive)
			s.markUnlisted(who(1).peerName(), who(1))
			time.Sleep(time.Minute)
			s.sweep()
			s.is(0)
			if _, news := s.forget("id"); news {
				s.t.Error("it is news again")
			}
		},
		"a forgotten member that answers is one again": func(s *stand) {
			s.forget("id")
			s.markListed(who(1), at)
			s.markAnswered(who(1).peerName())
			s.markUnlisted(who(1).peerName(), who(1))
			time.Sleep(time.Minute)
			s.sweep()
			s.is(Dead)
		},
		"a member of the same name takes the place of one that is gone": func(s *stand) {
			s.markListed(who(1), at)
			s.markLeft("id", 1)
			s.markListed(meta{id: "new", name: who(1).name, instance: 7}, at)
			time.Sleep(2 * replaceAfter)
			s.sweep()
			s.is(0)
			if ids := s.forgottenIDs(); len(ids) != 1 || ids[0] != "id" {
				s.t.Errorf("forgotten: %v", ids)
			}
		},
		"what is learnt about strangers changes nothing": func(s *stand) {
			s.markLeft("id", 1)
			s.markEnded("id", 1)
			s.markSilent("id", 1)
			s.markAnswered("x")
			s.markUnlisted("x", who(1))
			s.is(0)
		},
	}
	for name, f := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(newStand(t)) })
		})
	}
}

func TestADeathThatIsHearsayIsLookedInto(t *testing.T) {
	tests := map[string]func(*stand){
		"until nobody answers": func(s *stand) {
			s.markSilent("id", 1)
			s.is(Dead)
		},
		"for so long at the most": func(s *stand) {
			s.pass(time.Second)
			s.is(Dead)
		},
		"and an answer keeps alive until memberlist knows better": func(s *stand) {
			s.pass(500 * time.Millisecond)
			s.markAnswered(who(1).peerName())
			s.pass(1900 * time.Millisecond)
			s.is(Suspect)
			s.markListed(who(1), at)
			s.is(Alive)
		},
		"but not for ever": func(s *stand) {
			s.markAnswered(who(1).peerName())
			s.pass(2 * time.Second)
			s.is(Dead)
		},
		"unless there is proof": func(s *stand) {
			s.markEnded("id", 1)
			s.is(Dead)
		},
	}
	for name, f := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStand(t)
				s.doubtFor = time.Second
				s.markListed(who(1), at)
				s.markAnswered(who(1).peerName()) // long before it is no answer
				time.Sleep(time.Millisecond)
				if !s.markUnlisted(who(1).peerName(), who(1)) {
					t.Error("it is believed")
				}
				s.is(Suspect)
				f(s)
			})
		})
	}
}

func TestChangesAreTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStand(t)
		s.markListed(who(1), at)
		told := s.changes
		s.sweep()
		if s.changes != told {
			t.Error("told of nothing")
		}
		s.markUnlisted(who(1).peerName(), who(1))
		if s.changes == told {
			t.Error("not told")
		}
	})
}

func TestFewLinksHoldAMeshTogether(t *testing.T) {
	for _, size := range []int{32, 100, 500} {
		t.Run(fmt.Sprint(size, " members"), func(t *testing.T) {
			ids := make([]string, size)
			for i := range ids {
				ids[i] = fmt.Sprintf("%04d", i)
			}
			peers := make(map[string]map[string]bool)
			for _, id := range ids {
				peers[id] = make(map[string]bool)
			}
			for i, id := range ids {
				others := append(append([]string(nil), ids[:i]...), ids[i+1:]...)
				for _, o := range pickLinkPeers(id, others) {
					peers[id][o], peers[o][id] = true, true
				}
			}
			most := 0
			for _, p := range peers {
				most = max(most, len(p))
			}
			if most > 45 {
				t.Errorf("one has %d links", most)
			}
			seen := map[string]bool{ids[0]: true}
			hops := 0
			for edge := ids[:1]; len(edge) > 0; hops++ {
				var next []string
				for _, id := range edge {
					for o := range peers[id] {
						if !seen[o] {
							seen[o] = true
							next = append(next, o)
						}
					}
				}
				edge = next
			}
			if len(seen) != size || hops > 5 {
				t.Errorf("%d reached in %d hops", len(seen), hops)
			}
		})
	}
}
