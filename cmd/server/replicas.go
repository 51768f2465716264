package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/replicas"
	"github.com/nsqmesh/nsqmesh/raftstore"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// newReplicas creates the manager of this node's journal replicas. Gossip is not running yet.
func (s *Server) newReplicas() {
	if s.mesh == nil {
		return
	}
	s.replicas = replicas.New(replicas.Options{
		DataPath: s.opts.DataPath, Disk: s.volume, Node: s.id, Mesh: s.mesh, Forgotten: s.mesh.Forgotten, Nodes: s.replicaNodes,
		Announce: func(note string) { s.registry.SetNote(registry.JournalNote, []byte(note)) },
		Wanted:   func() []int { return s.node.Policies().Replicas() },
		Homes:    s.homeJournals,
		Open:     s.openReplica, Space: s.space, Broker: s.broker.Journals, Grace: s.opts.ReplicaGrace, Log: s.log,
	})
	s.mesh.Handle(replicas.CallKind, s.replicas.Answer)
}

// startReplicas opens this node's replicas. At a stop, the node first transfers the leadership of the journals that it leads.
func (s *Server) startReplicas() error {
	r := s.replicas
	if r == nil {
		return nil
	}
	s.life.run("topics of other nodes", s.node.RunMissing)
	s.life.onSignal("replicated policies", s.node.PolicyChanges(), r.Look) // first, or Run could miss a change
	s.life.run("replicated journals", r.Run)
	s.life.onStop("leadership of replicated journals", func() {
		ctx, cancel := context.WithTimeout(s.hurry, s.opts.StopGrace)
		defer cancel()
		s.broker.Suspend(true) // or the next leaders would relay to this node's consumers, which are about to be cut off
		r.Yield(ctx)
	})
	return nil
}

// replicaNodes returns the nodes that can hold journal replicas. Nodes of earlier releases announce nothing and are left out.
func (s *Server) replicaNodes() (all []replicas.Node) {
	members := map[string]gossip.Member{}
	for _, m := range s.mesh.Members() {
		members[m.ID] = m
	}
	for _, n := range s.registry.Notes(registry.JournalNote) {
		m := members[n.Owner]
		all = append(all, replicas.Node{
			ID: n.Owner, Name: n.Node.Name, Zone: n.Node.Region + "/" + n.Node.Zone, Instance: m.Instance, Alive: m.Status.Alive(),
			Draining: n.Node.Draining, Note: n.Text,
		})
	}
	return all
}

// journalPurpose returns the purpose of streams to a member of a replicated journal.
func journalPurpose(server string) string { return "journal/" + replicas.ServerName(server) }

// openReplica opens this node's copy of a journal, as a member of its group.
func (s *Server) openReplica(o replicas.Opening) (replicas.Member, replicas.Replica, error) {
	var member *raftstore.Member
	r, err := journal.OpenReplica(journal.ReplicaOptions{
		Options: journal.Options{Dir: o.Dir, Disk: o.Disk, Overruled: o.Overruled, Room: s.hasRoom, Shortage: o.Shortage, Log: s.log},
		Salvage: o.Recovered, Counters: o.Counters,
		Member: func(machine *journal.Replica, files *wal.Store) (journal.Member, error) {
			listener := s.mesh.StreamListener(journalPurpose(o.Server))
			m, err := raftstore.OpenMember(raftstore.MemberOptions{
				Files: files, Server: o.Server, Machine: machine, Timeout: s.opts.RaftTimeout,
				Listener: listener,
				Dial: func(to string, timeout time.Duration) (net.Conn, error) {
					ctx, cancel := context.WithTimeout(context.Background(), timeout)
					defer cancel()
					if err := o.Admit(ctx, to); err != nil {
						return nil, err
					}
					return s.mesh.DialStream(ctx, replicas.NodeOf(to), journalPurpose(to))
				},
				Changed: o.Changed, Room: o.Room, Log: s.log,
			})
			if err != nil {
				return nil, errors.Join(err, listener.Close())
			}
			member = m
			return m, nil
		},
		Appeared: s.node.Appeared,
	})
	if err != nil {
		return nil, nil, err
	}
	return member, r, nil
}

// homeJournals returns the ids that policies name as a home.
func (s *Server) homeJournals() (ids []string) {
	for _, h := range s.node.Policies().Homes() {
		ids = append(ids, h.ID)
	}
	return ids
}

// ownJournal implements node.Options.OwnJournal.
func (s *Server) ownJournal(ctx context.Context, node string, replicas int) (string, error) {
	if s.replicas == nil {
		return "", errors.New("it is not in a mesh")
	}
	return s.replicas.OwnJournal(ctx, node, replicas)
}

// neededJournals counts the replicated journals that keep this node from leaving.
func (s *Server) neededJournals() int {
	if s.replicas == nil {
		return 0
	}
	return s.replicas.Needed()
}

// catchingUp reports whether this node's replicas have yet to reach their leaders after its start.
func (s *Server) catchingUp() bool { return s.replicas != nil && s.replicas.CatchingUp() }

func (s *Server) copies() []replicas.Journal {
	if s.replicas == nil {
		return nil
	}
	return s.replicas.Status()
}

// copiesOf returns this node's journal replicas that may hold messages of a topic.
func (s *Server) copiesOf(topic string) (all []node.Copy) {
	replicated := s.node.Policies().For(topic).Replicas > 1
	for _, j := range s.copies() {
		if !(j.Unread && replicated) && !s.replicas.Holds(j.ID, topic) {
			continue
		}
		if j.Owner == "" { // it may have been down since this node has started
			j.Owner = s.mesh.Names()[j.OwnerID]
		}
		voters, alive := 0, 0
		for _, c := range j.Members {
			if c.Voter {
				voters++
			}
			if c.Voter && c.Alive {
				alive++
			}
		}
		all = append(all, node.Copy{Journal: j.ID, Owner: j.Owner, Led: 2*alive > voters})
	}
	return all
}

// journals returns the response of GET /journals.
func (s *Server) journals() []api.Journal {
	all := []api.Journal{}
	for _, j := range s.copies() {
		one := api.Journal{ID: j.ID, Owner: j.Owner, Replicas: j.Replicas, Role: j.Role, Leader: j.Leader, Members: []api.JournalCopy{}, Warnings: j.Warnings}
		one.AtRisk, one.LagMs, one.Waiting = j.AtRisk, j.Lag.Milliseconds(), waitingByTopic(j.Waiting)
		for _, c := range j.Members {
			one.Members = append(one.Members, api.JournalCopy(c))
		}
		all = append(all, one)
	}
	return all
}

func waitingByTopic(byTopic map[string]int64) (all []api.JournalTopic) {
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		all = append(all, api.JournalTopic{Topic: topic, Messages: byTopic[topic]})
	}
	return all
}

// Copies lists the replicated journals in the data directory of a stopped node.
func Copies(dataPath string) ([]string, error) { return replicas.Copies(dataPath) }

// RecoverJournals makes a stopped node deliver the messages in its replicas after its next start, without the other members.
func RecoverJournals(dataPath string, ids []string) error {
	lock, err := queue.LockDir(dataPath)
	if err != nil {
		return fmt.Errorf("lock %s, which a running node uses: %w", dataPath, err)
	}
	defer lock.Close()
	for _, id := range ids {
		if err := replicas.Recover(dataPath, id, slog.Default()); err != nil {
			return fmt.Errorf("recover journal %s: %w", id, err)
		}
	}
	return nil
}
