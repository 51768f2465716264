package raftstore

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// transferPause is the time between two attempts to leave a slow disk. The catalog takes no change during one.
const transferPause = 10 * time.Second

// leaveSlowDisk gives the leadership of the catalog group away if this node's disk is slow, and those of
// a majority are quick.
func (s *Store) leaveSlowDisk(g *group, peers []peer) {
	if self, _ := byServer(peers, g.o.Server); !self.SlowDisk || time.Now().Before(s.nextTransfer) {
		return
	}
	if voters := s.announcement(g).Voters; 2*len(onQuickDisks(s.successors(g))) > len(voters) {
		s.nextTransfer = time.Now().Add(transferPause)
		s.TransferLeadership()
	}
}

func onQuickDisks(peers []peer) []peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p peer) bool { return !p.QuickDisk })
}

// measuredLog passes its writes through Options.Measure.
type measuredLog struct {
	raft.LogStore
	measure func(write func() error) error
}

func (l measuredLog) StoreLogs(logs []*raft.Log) error {
	return l.measure(func() error { return l.LogStore.StoreLogs(logs) })
}
