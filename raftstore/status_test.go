package raftstore

import (
	"testing"
	"time"
)

func TestStatusCountsSeats(t *testing.T) {
	voter := func(alive bool) Server { return Server{Voter: true, Alive: alive} }
	for name, test := range map[string]struct {
		status                Status
		voters, alive, spares int
		quorum                bool
	}{
		"all are there":                   {Status{Leader: "a", Servers: []Server{voter(true), voter(true), voter(true), {Alive: true}}}, 3, 3, 1, true},
		"a minority is away":              {Status{Leader: "a", Servers: []Server{voter(true), voter(false), voter(true)}}, 3, 2, 0, true},
		"a majority is away":              {Status{Leader: "a", Servers: []Server{voter(true), voter(false), voter(false)}}, 3, 1, 0, false},
		"half of them is no majority":     {Status{Leader: "a", Servers: []Server{voter(true), voter(false)}}, 2, 1, 0, false},
		"a majority that has not elected": {Status{LastLeader: "a", Servers: []Server{voter(true), voter(true), voter(true)}}, 3, 3, 0, false},
		"spares are no voters":            {Status{Leader: "a", Servers: []Server{voter(true), voter(false), {Alive: true}, {}}}, 2, 1, 2, false},
		"no group":                        {Status{}, 0, 0, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			voters, alive, spares := test.status.Seats()
			if voters != test.voters || alive != test.alive || spares != test.spares {
				t.Errorf("got %d voters, %d alive, %d spares; want %d, %d, %d", voters, alive, spares, test.voters, test.alive, test.spares)
			}
			if got := test.status.Quorum(); got != test.quorum {
				t.Errorf("quorum is %v, want %v", got, test.quorum)
			}
		})
	}
}

func TestStatusReportsSnapshots(t *testing.T) {
	simulate(t, 5, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.formed(3, 0)
		n := s.nodes[0]
		if st := n.Status(); st.Snapshots != 0 || st.SnapshotAge != -1 {
			t.Errorf("before the first one: %d, the last %v old", st.Snapshots, st.SnapshotAge)
		}
		n.must(1, "create", "t")
		if err := n.Snapshot(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if st := n.Status(); st.Snapshots != 1 || st.SnapshotAge < time.Minute || st.SnapshotAge > 2*time.Minute {
			t.Errorf("a minute after the first one: %d, the last %v old", st.Snapshots, st.SnapshotAge)
		}
		n.crash()
		s.start(0, 3)
		s.within(time.Minute, "it votes again", func() bool { return s.nodes[0].Status().Role != "follower" })
		if st := s.nodes[0].Status(); st.Snapshots != 0 || st.SnapshotAge < time.Minute {
			t.Errorf("after a restart: %d since the start, the last %v old", st.Snapshots, st.SnapshotAge)
		}
	})
}

func TestStatusNamesTheLastLeader(t *testing.T) {
	simulate(t, 6, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.formed(3, 0)
		last := s.leader()
		n := s.nodes[(last.index()+1)%3]
		s.nodes[(last.index()+2)%3].crash()
		last.crash()
		s.within(time.Minute, "a node alone knows no leader", func() bool { st := n.Status(); return !st.HasLeader() })
		if st := n.Status(); st.LastLeader != last.name || st.Quorum() {
			t.Errorf("the last leader is %q, quorum %v", st.LastLeader, st.Quorum())
		}
	})
}
