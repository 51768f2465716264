package gossip

import (
	"sync/atomic"
	"testing"
	"time"
)

func TestSimMembersAndOnChangeFollowJoinAndDeath(t *testing.T) {
	simulate(t, 9, func(s *sim) {
		var changes atomic.Int64
		a := s.start("a", "10.0.0.1", func(c *Config) { c.OnChange = func() { changes.Add(1) } })
		b := s.start("b", "10.0.0.2", nil)
		s.waitConverged(10*time.Second, a, b)
		time.Sleep(2 * time.Minute) // until the id of the mesh is final, which may call OnChange too
		joined := changes.Load()
		if joined == 0 {
			t.Error("OnChange was not called for the join")
		}
		time.Sleep(time.Minute)
		if changes.Load() != joined {
			t.Error("OnChange was called without a change")
		}
		members := a.Members()
		if len(members) != 2 || !members[0].Self || members[0].ID != "id-a" || members[0].Status != Alive {
			t.Fatalf("%+v", members)
		}
		m := members[1]
		if m.ID != "id-b" || m.Name != "b" || m.Addr != "10.0.0.2:4155" || m.LinkAddr != "10.0.0.2:4156" ||
			m.Status != Alive || !m.Linked || m.Self || m.RoundTrip != 400*time.Microsecond || m.Instance == 0 {
			t.Errorf("%+v", m)
		}
		s.crash(b)
		time.Sleep(time.Second)
		if changes.Load() == joined {
			t.Error("OnChange was not called for the death")
		}
		if m := a.Members()[1]; m.Status != Dead || m.Linked || time.Since(m.Since) > time.Second {
			t.Errorf("%+v", m)
		}
	})
}

func TestStatusesHaveNames(t *testing.T) {
	for status, want := range map[Status]string{Alive: "alive", Suspect: "suspect", Dead: "dead", Left: "left", 0: "unknown"} {
		if status.String() != want {
			t.Errorf("status %d: got %s, want %s", status, status, want)
		}
	}
}
