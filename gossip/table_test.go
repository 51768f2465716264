package gossip

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// tableFixture is a table in which a test changes the evidence about one member.
type tableFixture struct {
	*table
	t       *testing.T
	changes int
	other   *link // of a second member that keeps sending, so that the node is not isolated
	alone   bool  // that member has stopped sending
}

var memberAddr = netip.MustParseAddrPort("10.0.0.1:4155")

func processMeta(instance uint64) meta {
	return meta{id: "id", name: "name", instance: instance, link: netip.MustParseAddrPort("10.0.0.1:4156")}
}

var otherMeta = meta{id: "other", name: "other", instance: 9}

func newTableFixture(t *testing.T) *tableFixture {
	s := &tableFixture{t: t}
	s.table = newTable(2*time.Second, 0, func() { s.changes++ })
	s.other = (&linker{node: new(node)}).newLink(nil, nil, meta{id: otherMeta.id, name: otherMeta.name, instance: otherMeta.instance}, true)
	s.markLinked(otherMeta, netip.MustParseAddrPort("10.0.0.9:4155"), s.other)
	return s
}

func (s *tableFixture) link(instance uint64) *link {
	l := (&linker{node: new(node)}).newLink(nil, nil, meta{id: "id", name: "name", instance: instance}, true)
	s.markLinked(processMeta(instance), memberAddr, l)
	return l
}

// sweep does what the linker does.
func (s *tableFixture) sweep() {
	for _, id := range s.table.sweep() {
		s.forget(id)
	}
}

func (s *tableFixture) receive(l *link) { l.lastRead.Store(int64(time.Since(l.created))); s.sweep() }

// isolate ends the last link that carries data.
func (s *tableFixture) isolate() {
	s.markUnlinked(s.other)
	s.alone = true
	s.advance(s.silence)
}

// advance lets d go by, with a sweep each second.
func (s *tableFixture) advance(d time.Duration) {
	for ; d > 0; d -= time.Second {
		time.Sleep(min(d, time.Second))
		if !s.alone {
			s.receive(s.other)
		}
		s.sweep()
	}
}

func (s *tableFixture) wantStatus(want Status) {
	s.t.Helper()
	if !s.alone {
		s.receive(s.other)
	}
	s.sweep()
	m, ok := s.member("id")
	if want == 0 && !ok {
		return
	}
	if !ok || m.Status != want || s.isAlive("id") != want.Alive() {
		s.t.Errorf("got %s, alive %v; want %s", m.Status, s.isAlive("id"), want)
	}
}

func TestStatusFollowsEvidence(t *testing.T) {
	tests := map[string]func(*tableFixture){
		"a member is alive while memberlist lists it": func(s *tableFixture) {
			s.markListed(processMeta(1), memberAddr)
			s.wantStatus(Alive)
			s.markUnlisted(processMeta(1).peerName(), processMeta(1))
			s.wantStatus(Dead)
		},
		"a link alone keeps a member alive while it carries data": func(s *tableFixture) {
			l := s.link(1)
			s.wantStatus(Alive)
			time.Sleep(1900 * time.Millisecond)
			s.wantStatus(Alive)
			time.Sleep(200 * time.Millisecond)
			s.wantStatus(Dead)
			s.receive(l)
			s.wantStatus(Alive)
		},
		"a listed member with a silent link is a suspect": func(s *tableFixture) {
			s.markListed(processMeta(1), memberAddr)
			s.link(1)
			time.Sleep(3 * time.Second)
			s.wantStatus(Suspect)
		},
		"a goodbye is final for that process": func(s *tableFixture) {
			s.markListed(processMeta(1), memberAddr)
			l := s.link(1)
			s.markLeft("id", 1)
			s.receive(l)
			s.wantStatus(Left)
			s.markListed(processMeta(2), memberAddr)
			s.wantStatus(Alive)
		},
		"a refused connection is death, whatever others report": func(s *tableFixture) {
			s.markListed(processMeta(1), memberAddr)
			s.markEnded("id", 1)
			s.wantStatus(Dead)
			s.markListed(processMeta(1), memberAddr) // what memberlist believed before
			s.wantStatus(Dead)
			s.markUnlisted(processMeta(1).peerName(), processMeta(1))
			if !s.markListed(processMeta(1), memberAddr) { // from a member that was stalled meanwhile
				s.t.Error("the member is not probed")
			}
			s.wantStatus(Dead)
		},
		"a refused connection is death, unless there is an answer long after it": func(s *tableFixture) {
			s.markListed(processMeta(1), memberAddr)
			s.markEnded("id", 1)
			s.markAnswered(processMeta(1).peerName())
			s.wantStatus(Dead)
			time.Sleep(2 * proofDelay)
			s.markAnswered(processMeta(1).peerName())
			s.wantStatus(Alive)
		},
		"confirmed silence is death, until the link carries data": func(s *tableFixture) {
			s.markListed(processMeta(1), memberAddr)
			l := s.link(1)
			time.Sleep(1500 * time.Millisecond)
			s.markSilent("id", 1)
			s.wantStatus(Dead)
			time.Sleep(time.Millisecond)
			s.receive(l)
			s.wantStatus(Alive)
		},
		"a verdict on an old process does not affect the new one": func(s *tableFixture) {
			s.markListed(processMeta(1), memberAddr)
			s.markListed(processMeta(2), memberAddr)
			s.markEnded("id", 1)
			s.markUnlisted(processMeta(1).peerName(), processMeta(1))
			s.wantStatus(Alive)
			if m, _ := s.member("id"); m.Instance != 2 || len(s.byID["id"].procs) != 1 || len(s.byPeer) != 2 {
				s.t.Errorf("shown is %d of %d", m.Instance, len(s.byID["id"].procs))
			}
		},
		"of two links the one that lost changes nothing": func(s *tableFixture) {
			old := s.link(1)
			s.link(1)
			s.markUnlinked(old)
			if m, _ := s.member("id"); !m.Linked {
				s.t.Error("the link is gone")
			}
			lost := (&linker{node: new(node)}).newLink(nil, nil, meta{id: "id", instance: 1}, true)
			lost.cancel()
			s.markLinked(processMeta(1), memberAddr, lost)
			if s.byID["id"].process(1).link == lost {
				s.t.Error("a closed link took the place of another")
			}
		},
		"the dead are remembered for three days": func(s *tableFixture) {
			s.markListed(processMeta(1), memberAddr)
			s.markUnlisted(processMeta(1).peerName(), processMeta(1))
			time.Sleep(forgetAfter - time.Hour)
			s.wantStatus(Dead)
			time.Sleep(2 * time.Hour)
			s.wantStatus(0)
			if len(s.byPeer) != 1 {
				s.t.Error("a process is left in byPeer")
			}
		},
		"a forgotten member that others report alive is removed once it is dead": func(s *tableFixture) {
			s.markListed(processMeta(1), memberAddr)
			s.forget(departure{id: "id"})
			s.wantStatus(Alive)
			s.markUnlisted(processMeta(1).peerName(), processMeta(1))
			time.Sleep(time.Minute)
			s.sweep()
			s.wantStatus(0)
			if _, news := s.forget(departure{id: "id"}); news {
				s.t.Error("forgetting it again counts as new")
			}
		},
		"a forgotten member that answers is a member again": func(s *tableFixture) {
			s.forget(departure{id: "id"})
			s.markListed(processMeta(1), memberAddr)
			s.markAnswered(processMeta(1).peerName())
			s.markUnlisted(processMeta(1).peerName(), processMeta(1))
			time.Sleep(time.Minute)
			s.sweep()
			s.wantStatus(Dead)
		},
		"a member of the same name takes the place of one that is gone": func(s *tableFixture) {
			s.markListed(processMeta(1), memberAddr)
			s.markLeft("id", 1)
			s.markListed(meta{id: "new", name: processMeta(1).name, instance: 7}, memberAddr)
			time.Sleep(2 * replaceAfter)
			s.sweep()
			s.wantStatus(0)
			if ids := s.departures(); len(ids) != 1 || ids[0].id != "id" {
				s.t.Errorf("forgotten: %v", ids)
			}
		},
		"evidence about unknown members changes nothing": func(s *tableFixture) {
			s.markLeft("id", 1)
			s.markEnded("id", 1)
			s.markSilent("id", 1)
			s.markAnswered("x")
			s.markUnlisted("x", processMeta(1))
			s.wantStatus(0)
		},
	}
	for name, f := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(newTableFixture(t)) })
		})
	}
}

func TestReportedDeathIsDoubted(t *testing.T) {
	tests := map[string]func(*tableFixture){
		"until silence is confirmed": func(s *tableFixture) {
			s.markSilent("id", 1)
			s.wantStatus(Dead)
		},
		"for postponeFor at most": func(s *tableFixture) {
			s.advance(time.Second)
			s.wantStatus(Dead)
		},
		"and an answer keeps it alive until memberlist lists it again": func(s *tableFixture) {
			s.advance(500 * time.Millisecond)
			s.markAnswered(processMeta(1).peerName())
			s.advance(1900 * time.Millisecond)
			s.wantStatus(Suspect)
			s.markListed(processMeta(1), memberAddr)
			s.wantStatus(Alive)
		},
		"but not forever": func(s *tableFixture) {
			s.markAnswered(processMeta(1).peerName())
			s.advance(2 * time.Second)
			s.wantStatus(Dead)
		},
		"unless there is proof": func(s *tableFixture) {
			s.markEnded("id", 1)
			s.wantStatus(Dead)
		},
	}
	for name, f := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTableFixture(t)
				s.postponeFor = time.Second
				s.markListed(processMeta(1), memberAddr)
				s.markAnswered(processMeta(1).peerName()) // an answer before the report does not count
				time.Sleep(time.Millisecond)
				if !s.markUnlisted(processMeta(1).peerName(), processMeta(1)) {
					t.Error("the report counts without a probe")
				}
				s.wantStatus(Suspect)
				f(s)
			})
		})
	}
}

func TestTableReportsOnlyRealChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTableFixture(t)
		s.markListed(processMeta(1), memberAddr)
		before := s.changes
		s.sweep()
		if s.changes != before {
			t.Error("changed was called without a change")
		}
		s.markUnlisted(processMeta(1).peerName(), processMeta(1))
		if s.changes == before {
			t.Error("changed was not called for a death")
		}
	})
}

func TestFewLinksKeepAMeshConnected(t *testing.T) {
	for _, size := range []int{32, 100, 300} {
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
				table := newTable(time.Second, 0, func() {})
				for _, o := range others {
					table.markListed(meta{id: o, name: o, instance: 1}, memberAddr)
				}
				for _, o := range table.neighbourIDs(fullMesh) {
					peers[id][o], peers[o][id] = true, true
				}
			}
			most := 0
			for _, p := range peers {
				most = max(most, len(p))
			}
			if most > 45 {
				t.Errorf("a member has %d links, want at most 45", most)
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

func TestMemberThatRetiresJustAfterARestartIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTableFixture(t)
		s.markListed(processMeta(1), memberAddr) // nobody has noticed its power cut yet
		s.receive(s.link(2))
		s.markLeft("id", 2)
		s.forget(departure{id: "id"})
		s.markAnswered(processMeta(2).peerName())
		s.link(2)
		s.markEnded("id", 1)
		if !s.isForgotten("id") {
			t.Error("the member is not forgotten")
		}
	})
}

func TestAForgottenMemberThatLinksAgainIsMissedWhenItDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTableFixture(t)
		s.forget(departure{id: "id"})
		s.markUnlinked(s.link(1))
		s.markEnded("id", 1)
		s.sweep()
		s.wantStatus(Dead)
	})
}
