package replicas

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

// Raft is safe only if no member forgets an entry or a vote, and one that was restored from a backup has. So a replica adds a mark to its
// files at each start, and each minute while its log grows, and members remember each other's latest. They compare them before they first
// talk raft. A replica that lacks the mark that another one remembers was set back in time, and counts as damaged.
//
// That cannot be complete: if no member that is up has seen a later mark, nobody can know.

const (
	markInterval = time.Minute
	keptMarks    = 16
)

// mark is a generation number in a replica's files, which reveals a restore from a backup.
type mark struct {
	// Number counts a replica's marks, from 1.
	Number uint64 `json:"number"`

	// Random tells two marks apart if a restored replica reaches the same Number again.
	Random uint32 `json:"random"`
}

var errSetBack = errors.New("the replica was set back in time, as by restoring a backup")

func (s membership) lastMark() (last mark) {
	if len(s.Marks) > 0 {
		last = s.Marks[len(s.Marks)-1]
	}
	return last
}

// addMark adds a numbered marker to the replica's files, and keeps the latest keptMarks. Peers remember the newest, so
// a replica that lacks it later must have been restored from a backup.
func (s *membership) addMark() {
	s.Marks = append(slices.Clone(s.Marks[max(0, len(s.Marks)-keptMarks+1):]), mark{s.lastMark().Number + 1, rand.Uint32()})
}

// knowsMark reports whether this replica still has a marker that a peer once saw in it. If not, it was restored from a
// backup. The zero mark passes, as does one that is too old to check.
func (s membership) knowsMark(m mark) bool {
	return m.Number == 0 || (len(s.Marks) > 0 && m.Number < s.Marks[0].Number) || slices.Contains(s.Marks, m)
}

// checkMark stops this replica and bars it from voting if its files lack a marker that a peer has seen in them. Such a
// replica was restored from a backup, and may have forgotten Raft entries or votes.
func (g *group) checkMark(remembered mark) error {
	s := g.membership()
	if s.knowsMark(remembered) && !s.SetBack {
		return nil
	}
	if !s.SetBack {
		g.log.Error("the replica of a journal was set back in time and loses its vote; " +
			"if the journal has no majority without it, nsqmesh journal status says how to recover it")
		if err := g.saveMembership(func(s *membership) { s.Damaged, s.SetBack = true, true }); err != nil {
			g.log.Error("failed to mark the replica of a journal as damaged", "err", err)
		}
	}
	if m := g.currentState().member; m != nil {
		m.Fail(errSetBack)
	}
	return errSetBack
}

// comparison records when this member last compared marks with another one.
type comparison struct {
	// instance identifies the other member's process. After its restart, the marks must be compared again.
	instance uint64

	at time.Time
}

// admit returns nil if this member may exchange Raft messages with a server. Once after each start of that server's
// node, it checks that neither replica was restored from a backup.
func (g *group) admit(ctx context.Context, server string) error {
	if g.hasCompared(server, g.r.nodes(), time.Time{}) {
		return nil
	}
	return g.compareMarks(ctx, server)
}

// hasCompared reports whether the check for a restored backup (compareMarks) was made with a server after since, and
// its node has not restarted meanwhile.
func (g *group) hasCompared(server string, nodes map[string]Node, since time.Time) bool {
	last, met := g.comparisons.Load(server)
	return met && last.(comparison).instance == nodes[NodeOf(server)].Instance && last.(comparison).at.After(since)
}

// compareMarks detects whether this replica or another was restored from a backup, which would make Raft unsafe. Each
// checks that its files still have the marker that the other last saw. This one then remembers the other's newest.
func (g *group) compareMarks(ctx context.Context, server string) error {
	s, instance := g.membership(), g.r.nodes()[NodeOf(server)].Instance
	a, err := g.r.ask(ctx, NodeOf(server), request{Do: doAsk, ID: g.id, Server: server, From: s.Server, Remembered: s.Remembered[server]})
	if err != nil {
		return fmt.Errorf("compare marks: %w", err)
	}
	if a.Server != server {
		return errors.New("that node has no such replica")
	}
	if err := g.checkMark(a.Remembered); err != nil {
		return err
	}
	if a.Mark.Number > 0 && a.Mark != g.membership().Remembered[server] {
		if err := g.saveMembership(func(s *membership) { s.remember(server, a.Mark) }); err != nil {
			g.log.Debug("failed to remember the mark of another replica", "err", err) // a full disk must not also stop replication
		}
	}
	g.comparisons.Store(server, comparison{instance, time.Now()})
	return nil
}

// remember stores the latest marker seen in another replica, to detect if that is later restored from a backup. It
// copies the map, which readers of the old membership share.
func (s *membership) remember(server string, m mark) {
	all := map[string]mark{}
	maps.Copy(all, s.Remembered)
	maps.DeleteFunc(all, func(other string, _ mark) bool { return NodeOf(other) == NodeOf(server) }) // a node has one replica
	all[server] = m
	s.Remembered = all
}

// marker adds marks to a replica and fetches those of the other members, which followers would otherwise never hear of.
type marker struct {
	g *group

	// busy is set while a round runs, which may wait for an unreachable node. Only that round changes
	// last and at.
	busy atomic.Bool

	rounds sync.WaitGroup

	// last is the index of the log's last entry at the latest mark. No mark is added until the log grows.
	last uint64

	// at is when the latest mark was added or, at first, when the replica was opened.
	at time.Time
}

// start refreshes the markers that reveal a replica restored from a backup, in the background and once per
// markInterval. It writes a new marker if the log has grown, and exchanges the latest ones with the live members.
func (m *marker) start(ctx context.Context, st raftstore.MemberStatus, nodes map[string]Node) {
	if m.busy.Load() {
		return
	}
	g := m.g
	grown := st.Last != m.last && time.Since(m.at) > markInterval
	due := slices.DeleteFunc(slices.Clone(st.Members), func(o raftstore.ReplicaStatus) bool {
		return NodeOf(o.Server) == g.o.Node || !nodes[NodeOf(o.Server)].Alive || g.hasCompared(o.Server, nodes, time.Now().Add(-markInterval))
	})
	if !grown && len(due) == 0 {
		return
	}
	m.busy.Store(true)
	m.rounds.Go(func() {
		defer m.busy.Store(false)
		if grown && g.saveMembership((*membership).addMark) == nil {
			m.last, m.at = st.Last, time.Now()
		}
		for _, o := range due {
			timed, cancel := context.WithTimeout(ctx, askTimeout)
			_ = g.compareMarks(timed, o.Server) // the next round tries again
			cancel()
		}
	})
}
