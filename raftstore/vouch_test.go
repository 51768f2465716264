package raftstore

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestMemberVotesForOneWhosePromotionItHasMissed(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		leader, absent, late := all[0], all[1], c.all["m3"].open()
		absent.crash()
		c.join(late)
		if err := leader.Change(RemoveServer, all[2].id); err != nil {
			t.Fatal(err)
		}
		leader.append(numbers(1, 5)...)
		all[2].crash()
		leader.crash()
		absent.open()
		c.wantEntries(numbers(1, 5), absent, late)
	})
}

func TestCatalogElectsOneWhosePromotionAVoterHasMissed(t *testing.T) {
	simulate(t, 23, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.formed(3, 0)
		s.waitAgreed()
		leader := s.leader()
		i := slices.Index(s.nodes, leader)
		absent, leaving := (i+1)%3, s.nodes[(i+2)%3]
		s.nodes[absent].halt()
		late := s.start(3, 3)
		time.Sleep(3 * time.Second)
		replacements["drained"](leaving)
		leader.must(1, "create", "t")
		leader.crash()
		s.start(absent, 3)
		s.within(time.Minute, "the later voter leads", func() bool { return s.leader() == late })
		late.must(2, "create", "u") // until a new leader has committed, both may agree on a state without the first create
		s.waitAgreed()
	})
}

// Removed members keep running here, and others miss several changes, so that votes come from outdated lists of members.
func TestNoEntryIsLostWhileMembersMissChanges(t *testing.T) {
	for seed := *first; seed < *first+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulateMembers(t, func(c *memberSim) {
				all := append(c.formed(3), c.all["m3"].open(), c.all["m4"].open())
				acknowledged := c.churn(all, rand.New(rand.NewPCG(seed, 0)))
				c.net.Heal()
				for _, h := range all {
					if h.Member == nil {
						h.open()
					}
				}
				testkit.WaitWithin(c.t, time.Minute, "a leader commits", c.commits)
				final := c.leader().state.entries()
				if lost := slices.DeleteFunc(acknowledged, func(e string) bool { return slices.Contains(final, e) }); len(lost) > 0 {
					t.Errorf("the entries %v are lost", lost)
				}
				for _, h := range all {
					if got := h.state.entries(); !slices.Equal(got, final[:min(len(got), len(final))]) {
						t.Errorf("%s has applied %v, and the leader %v", h.id, got, final)
					}
				}
			})
		})
	}
}

// churn crashes members and cuts links, while each leader appends entries and replaces voters.
func (c *memberSim) churn(all []*memberHost, random *rand.Rand) (acknowledged []string) {
	anyOne := func() *memberHost { return all[random.IntN(len(all))] }
	for step := range 40 {
		switch h := anyOne(); {
		case h.Member == nil:
			h.open()
		case h.Leads() || random.IntN(4) == 0:
			h.crash()
		case random.IntN(3) == 0:
			c.net.Heal()
			c.net.Cut(h.host, anyOne().host)
		}
		time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond)
		for _, l := range all {
			if l.Member == nil || !l.Leads() || l.takeOver() != nil {
				continue
			}
			entry := fmt.Sprint(l.id, "-", step)
			if _, err := l.Append([]byte(entry)); err == nil {
				acknowledged = append(acknowledged, entry)
			}
			// Any change may fail, as its leader may have lost its majority.
			switch other := anyOne(); {
			case !l.hasVoter(other.id):
				_ = l.Change(PromoteSpare, other.id)
			case other != l && len(l.servers()) > 3:
				_ = l.Change(RemoveServer, other.id)
			}
		}
	}
	return acknowledged
}
