package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// This file has the operators' commands for the group, and the steps of a node that stops.

const (
	// transferTimeout limits how long a stop waits for another voter to take the leadership. If it is
	// too short, the stop costs an election.
	transferTimeout = 3 * time.Second

	// leaveTimeout limits Leave. It must exceed promoteDelay, because the last voter waits for a
	// spare to get a vote.
	leaveTimeout = 20 * time.Second
)

var (
	// ErrNoGroup means that the nodes of the mesh have not formed a catalog group.
	ErrNoGroup = errors.New("this mesh has no catalog group: start 3 of its nodes with --raft-bootstrap-expect=3")
	// ErrUnknownServer means that no server of the group has that name.
	ErrUnknownServer = errors.New("no such server in the catalog group")

	errLastVoter = errors.New("it is the last voter, and no other candidate is available")
)

// Transfer gives the leadership to another voter: the named one, or any for "".
func (s *Store) Transfer(ctx context.Context, to string) error {
	return s.askAboutServer(ctx, askTransfer, to)
}

// Remove takes a server out of the group at once. If its node lives and is a candidate, it comes back as a spare.
func (s *Store) Remove(ctx context.Context, name string) error {
	return s.askAboutServer(ctx, askRemove, name)
}

// Release turns the catalog off for the whole mesh if off is true, and on again otherwise. While it
// is off, the catalog group does not decide on creates, deletes and pauses (see Active).
func (s *Store) Release(ctx context.Context, off bool) error {
	if !s.groupExists() {
		return ErrNoGroup
	}
	kind := byte(entryOn)
	if off {
		kind = entryOff
	}
	_, err := s.askLeader(ctx, askApply, encodeSwitch(kind))
	return err
}

// Snapshot writes a snapshot on this node now, unless nothing has changed since the last one.
func (s *Store) Snapshot() error {
	if !s.groupExists() {
		return ErrNoGroup
	}
	g := s.group.Load()
	if g == nil {
		return errStopped
	}
	if err := g.raft.Snapshot().Error(); !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	return nil
}

// askAboutServer sends the leader a request whose body is the id of the named server, or empty for no name.
func (s *Store) askAboutServer(ctx context.Context, kind byte, name string) error {
	if !s.groupExists() {
		return ErrNoGroup
	}
	server := ""
	if name != "" {
		one, err := s.find(name)
		if err != nil {
			return err
		}
		server = one.ID
	}
	_, err := s.askLeader(ctx, kind, []byte(server))
	return err
}

// groupExists reports whether this node has the state of a catalog group, or some node announces one.
func (s *Store) groupExists() bool { return s.hasState() || len(s.Status().Servers) > 0 }

// find returns the server with a node name, a node id, or a server id or a prefix of it of at least 6 characters.
func (s *Store) find(name string) (Server, error) {
	var found []Server
	for _, one := range s.Status().Servers {
		if name == one.Name || name == one.Node || name == one.ID || (len(name) >= 6 && strings.HasPrefix(one.ID, name)) {
			found = append(found, one)
		}
	}
	switch len(found) {
	case 0:
		return Server{}, fmt.Errorf("%w: %q", ErrUnknownServer, name)
	case 1:
		return found[0], nil
	}
	return Server{}, fmt.Errorf("%q is the name of %d servers in the catalog group: give a server id", name, len(found))
}

// TransferLeadership gives the leadership to another voter, if this node has it, so that a planned stop costs no election.
// It comes first in a stop.
func (s *Store) TransferLeadership() {
	g := s.group.Load()
	if g == nil || g.raft.State() != raft.Leader {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), transferTimeout)
	defer cancel()
	if err := g.Transfer(ctx, s.successor(g)); err != nil {
		s.log.Info("failed to transfer the leadership of the catalog group", "err", err)
	}
	s.Look()
}

// successors returns the other voters that are alive, caught up and not leaving.
func (s *Store) successors(g *group) []peer {
	return slices.DeleteFunc(s.peers(), func(p peer) bool {
		return !g.hasVoter(p.Server) || !p.Alive || p.Self || p.Leaving || !g.inStep(p.Server)
	})
}

// successor chooses the voter that should take over the leadership: the one that accepted the latest
// request, on a quick disk if one is known. It returns "" if there is none. Raft by itself might
// choose a dead voter that had every entry when it died.
func (s *Store) successor(g *group) (server string) {
	choice := s.successors(g)
	if quick := onQuickDisks(choice); len(quick) > 0 {
		choice = quick
	}
	var latest time.Time
	for _, p := range choice {
		if answered := g.transport.progress(raft.ServerID(p.Server), g.raft.CurrentTerm()).acceptedAt; answered.After(latest) {
			server, latest = p.Server, answered
		}
	}
	return server
}

// Leave removes this node from the group for good, so that a spare or another candidate replaces it at once. The last voter waits
// until another one has the catalog.
func (s *Store) Leave(ctx context.Context) error {
	g := s.group.Load()
	if g == nil || !g.hasMember(g.o.Server) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	s.leaving.Store(true)
	s.Look()
	for ctx.Err() == nil {
		if g.Leads() {
			if !slices.ContainsFunc(s.peers(), func(p peer) bool { return p.Alive && !p.Self && !p.Leaving }) {
				return errLastVoter
			}
			_ = g.Transfer(ctx, s.successor(g)) // fails until another server is a voter
		} else if s.awaitsSpare(g) {
			s.log.Debug("a spare gets its vote before this node leaves the catalog group")
		} else if _, err := s.askLeader(ctx, askRemove, []byte(g.o.Server)); err == nil {
			s.log.Info("this node has left the catalog group")
			return nil
		}
		sleep.For(ctx, maxRetryDelay)
	}
	return s.noQuorum()
}

// YieldLastVote makes this node leave the group if it is the only voter, so that the group survives the loss of
// its disk. If there is no other candidate, it only logs a warning.
func (s *Store) YieldLastVote(ctx context.Context) error {
	g := s.group.Load()
	if g == nil {
		return nil
	}
	isLast := slices.Equal(s.announcement(g).Voters, []string{g.o.Server})
	if !isLast && !s.leaving.Load() { // an earlier attempt may have ended halfway
		return nil
	}
	err := s.Leave(ctx)
	if errors.Is(err, errLastVoter) {
		s.log.Warn("the catalog group still depends on this node's disk", "err", err)
		s.Stay()
		return nil
	}
	return err
}

// Stay undoes Leave, so that the group may take this node in again.
func (s *Store) Stay() {
	s.leaving.Store(false)
	s.Look()
}

// awaitsSpare reports whether the other voters lack a live majority, which a spare is about to give them.
func (s *Store) awaitsSpare(g *group) bool {
	peers := s.peers()
	voters, alive, spares := 0, 0, 0
	for _, m := range g.Status().Members {
		switch p, _ := byServer(peers, m.Server); {
		case p.Self:
		case m.Voter && p.works():
			voters, alive = voters+1, alive+1
		case m.Voter:
			voters++
		case p.works() && !p.Leaving:
			spares++
		}
	}
	return g.hasVoter(g.o.Server) && 2*alive <= voters && spares > 0
}
