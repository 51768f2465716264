package node

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/policies"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/replicas"
	"github.com/nsqmesh/nsqmesh/raftstore"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// ReplicaOptions configures the replicas of journals on a node.
type ReplicaOptions struct {
	// Grace is how long a node may be down before its replicas are replaced. It has no default.
	Grace time.Duration

	// Timeout is how long a journal's leader may be silent before it is replaced. It must be positive.
	Timeout time.Duration
}

// Replication joins package replicas to a node's journals, policies and mesh. On a node that keeps no replicas it reports none.
type Replication struct {
	o        *Options
	peers    *peers.Peers
	policies *policies.Store

	// appeared is called for each new topic or channel in a journal that another node leads.
	appeared func(topic, channel string)

	replicas *replicas.Replicas // nil if the node keeps no replicas

	// journalRequested is set once there have been messages for which this node needs a replicated
	// journal of its own. It is never cleared.
	journalRequested atomic.Bool

	// hadReplica is set once inUse has seen a replica here. From then on, a replicated topic does
	// not prove that a client uses this node, because replicas create topics too.
	hadReplica atomic.Bool
}

// newReplication sets up this node's replicas of journals, if it is to keep any, and fills in the callbacks of o that
// depend on them. appeared is called for each new topic or channel in a journal that another node leads.
func newReplication(o *Options, p *peers.Peers, rules *policies.Store, homes func() []string, appeared func(topic, channel string)) *Replication {
	rn := &Replication{o: o, peers: p, policies: rules, appeared: appeared}
	if o.Mesh == nil || o.Replicas == nil {
		return rn
	}
	rn.replicas = replicas.New(replicas.Options{
		DataPath: o.Queues.dir, Disk: o.Queues.volume, Node: o.Registry.ID(), Mesh: o.Mesh, Forgotten: o.Mesh.Forgotten, Nodes: rn.nodes,
		Announce: func(note string) { o.Registry.SetNote(registry.JournalNote, []byte(note)) },
		Wanted:   rules.Replicas, HasReserved: rules.HasReserved,
		Homes: homes, InUse: rn.inUse, Names: rn.names, Synced: o.Queues.synced, Sidecar: o.Sidecar, Vacate: rn.vacate,
		Open: rn.open, Space: o.Disk.SpaceForReplicas, Broker: o.Queues.Journals, Grace: o.Replicas.Grace, Log: o.Log,
	})
	o.Mesh.Handle(replicas.CallKind, rn.replicas.Answer)
	o.Copies, o.HasLedSince, o.OwnJournal = rn.replicasOf, rn.replicas.HasLedSince, rn.replicas.OwnJournal
	return rn
}

// Run opens this node's replicas and keeps them until ctx is done.
func (rn *Replication) Run(ctx context.Context) error {
	if rn.replicas == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := rn.policies.Changes() // first, or the replicas could miss a change
	go func() {
		for sleep.Until(ctx, changed) {
			rn.Look()
		}
	}()
	return rn.replicas.Run(ctx)
}

// AwaitStart waits until Run has found out whether this node has replicas, or has failed.
func (rn *Replication) AwaitStart() {
	if rn.replicas != nil {
		rn.replicas.AwaitStart()
	}
}

// Look makes this node reconsider its replicas soon, as after a change of members or policies. It does not block.
func (rn *Replication) Look() {
	if rn.replicas != nil {
		rn.replicas.Look()
	}
}

// Yield hands the leadership of this node's replicated journals to other nodes. It is a step of a
// stop, and does nothing if replication is off.
func (rn *Replication) Yield(ctx context.Context) {
	if rn.replicas != nil {
		rn.replicas.Yield(ctx)
	}
}

// nodes returns the candidates for replicas: the members that announce their journals in the registry.
func (rn *Replication) nodes() (all []replicas.Node) {
	for _, m := range rn.peers.Members() {
		n := replicas.Node{
			ID: m.ID, Name: m.Name, Zone: m.Region + "/" + m.Zone, Draining: m.Draining, Stopping: m.Stopping,
			Note: rn.o.Registry.NoteOf(m.ID, registry.JournalNote), Speed: DiskSpeedOf(rn.o.Registry, m.ID),
		}
		if m.Gossip != nil {
			n.Instance, n.Alive = m.Gossip.Instance, m.Alive
		}
		if n.Note != "" {
			n.Sidecar = m.Sidecar
			all = append(all, n)
		}
	}
	return all
}

// names returns the names of the members that are not sidecars, by id.
func (rn *Replication) names() map[string]string {
	all := map[string]string{}
	for _, m := range rn.peers.Members() {
		if !m.Sidecar {
			all[m.ID] = m.Name
		}
	}
	return all
}

// inUse reports whether this node needs a replicated journal of its own: a publish has found none, or the node has a
// replicated topic. A topic does not count if a replica of another node's journal may have created it here.
func (rn *Replication) inUse() bool {
	if rn.hasReplicas() {
		rn.hadReplica.Store(true)
	}
	return rn.journalRequested.Load() || slices.ContainsFunc(rn.o.Queues.Topics(), func(t *queue.Topic) bool {
		if !t.Safety().Replicated() {
			return false
		}
		mayComeFromReplica := rn.hadReplica.Load() && t.IsReplicated() // it has no messages outside replicated journals
		return !mayComeFromReplica
	})
}

// requestJournal makes this node create a replicated journal if err says that a publish has found none. It ignores
// other errors and nil.
func (rn *Replication) requestJournal(err error) {
	if errors.Is(err, queue.ErrNoQuorum) && !rn.journalRequested.Swap(true) {
		rn.Look()
	}
}

// vacate moves the messages of a journal into this node's own, which is created if necessary. Topics with a home are
// moved by Homes.Spread instead.
func (rn *Replication) vacate(id string) {
	rn.journalRequested.Store(true)
	rn.o.Queues.Journals.Vacate(id)
}

// standsBy reports whether this node could keep replicas, but has none and is not about to create a
// journal. It is false if replication is off.
func (rn *Replication) standsBy() bool    { return rn.replicas != nil && rn.replicas.StandsBy() }
func (rn *Replication) hasReplicas() bool { return rn.replicas != nil && rn.replicas.HasCopies() }

// journalPurpose returns the label that routes a connection between nodes to one Raft member of a journal.
func journalPurpose(server string) string { return "journal/" + replicas.ServerName(server) }

// open opens this node's replica of a journal, as a member of its group.
func (rn *Replication) open(o replicas.Opening) (replicas.Member, replicas.Replica, error) {
	var member *raftstore.Member
	r, err := journal.OpenReplica(journal.ReplicaOptions{
		Options: journal.Options{
			Dir: o.Dir, Disk: o.Disk, Clock: rn.o.Queues.Clock(), Overruled: o.Overruled, Space: rn.o.Disk.ForJournal(o.Others), Log: rn.o.Log,
			MemoryLimit: rn.o.Queues.MemoryLimit(),
		},
		Salvage: o.Recovered, Counters: o.Counters, Suspects: o.Suspects,
		Member: func(machine *journal.Replica, files *wal.Store) (journal.Member, error) {
			listener := rn.o.Mesh.StreamListener(journalPurpose(o.Server))
			m, err := raftstore.OpenMember(raftstore.MemberOptions{
				Files: files, Server: o.Server, HadLog: o.HadLog, Machine: machine, Timeout: rn.o.Replicas.Timeout,
				Listener: listener,
				Dial: func(to string, timeout time.Duration) (net.Conn, error) {
					ctx, cancel := context.WithTimeout(context.Background(), timeout)
					defer cancel()
					if err := o.Admit(ctx, to); err != nil {
						return nil, err
					}
					return rn.o.Mesh.DialStream(ctx, replicas.NodeOf(to), journalPurpose(to))
				},
				Changed: o.Changed, Room: diskspace.ForFollower(rn.o.Disk, o.Room), Declines: o.Declines, Log: rn.o.Log,
			})
			if err != nil {
				return nil, errors.Join(err, listener.Close())
			}
			member = m
			return m, nil
		},
		Appeared: rn.appeared,
	})
	if err != nil {
		return nil, nil, err
	}
	return member, r, nil
}

// CatchingUp reports whether this node's replicas have yet to reach their leaders after its start.
func (rn *Replication) CatchingUp() bool { return rn.replicas != nil && rn.replicas.CatchingUp() }

// Status describes all replicas on this node.
func (rn *Replication) Status() []replicas.Journal {
	if rn.replicas == nil {
		return nil
	}
	return rn.replicas.Status()
}

// Roles lists the journals that this node leads, and the others in which it may have messages of a topic, or of any if
// that is empty.
func (rn *Replication) Roles(topic string) []api.JournalRole {
	if rn.replicas == nil {
		return nil
	}
	return rn.replicas.Roles(topic, rn.policies.For(topic).Replicas > 1)
}

// replicasOf returns this node's journal replicas that may hold messages of a topic.
func (rn *Replication) replicasOf(topic string) []Copy {
	replicated := rn.policies.For(topic).Replicas > 1
	return rn.replicasWhere(func(j *replicas.Journal) bool {
		topicsUnknown := j.Unread // the replica has yet to apply its log
		return (topicsUnknown && replicated) || rn.replicas.Holds(j.ID, topic)
	})
}

// replicasFitFor returns this node's replicas of the journals that could take a replicated topic, whatever they hold.
func (rn *Replication) replicasFitFor(topic string) []Copy {
	wanted := rn.policies.For(topic).Replicas
	return rn.replicasWhere(func(j *replicas.Journal) bool { return wanted > 1 && j.Replicas >= wanted })
}

func (rn *Replication) replicasWhere(isWanted func(*replicas.Journal) bool) (all []Copy) {
	for _, j := range rn.Status() {
		if !isWanted(&j) {
			continue
		}
		if j.Replicas == 0 {
			j.Owner = rn.names()[rn.o.Registry.ID()] // the real one is unknown, and this node has the messages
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
		all = append(all, Copy{Journal: j.ID, Owner: j.Owner, Led: 2*alive > voters})
	}
	return all
}

// Journals returns the response of GET /journals.
func (rn *Replication) Journals() []api.Journal {
	all := []api.Journal{}
	for _, j := range rn.Status() {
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

// Troubles counts the journals without a majority, and the missing replicas of those that this node leads.
func (rn *Replication) Troubles() (stuck, missingCopies int) {
	for _, j := range rn.Status() {
		if !j.Majority {
			stuck++
		} else if j.Role == replicas.RoleLeader {
			missingCopies += j.Missing
		}
	}
	return stuck, missingCopies
}
