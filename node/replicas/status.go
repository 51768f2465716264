package replicas

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

// Journal describes this node's replica of a replicated journal and, if known, its group. Without warnings from its leader, it survives the
// next loss.
type Journal struct {
	ID string

	// Owner is the name of the node that the journal belongs to, or empty if that is gone for good.
	Owner string

	// OwnerID is the id of that node.
	OwnerID string

	// Replicas is the number of replicas that the journal should have. It is 0, and the owner is
	// unknown, if not even that can be read.
	Replicas int

	// Role is that of this node's replica: RoleLeader, RoleFollower or RoleClosed.
	Role string

	// Leader is the name of the leader's node, or empty if none is known.
	Leader string

	Members []Copy

	// Majority is set if the journal has a quorum, so that it takes publishes and delivers.
	Majority bool

	// Waiting counts, by topic, the unfinished messages that this replica knows of. It is filled only
	// if the journal has no leader, or no majority of usable replicas.
	Waiting map[string]int64

	// Unread is set while the replica is closed, or waits for a leader to apply its log, so that Holds
	// may not know all topics.
	Unread bool

	Warnings []string

	// Missing is how many of the wanted replicas are absent or not in step. Only the leader knows it,
	// and the fields below.
	Missing int

	// AtRisk is set if the loss of one more node would stop the journal. The loss of one zone counts
	// too, if the mesh has enough zones to avoid it.
	AtRisk bool

	// Lag is how far the slowest replica that answers is behind the leader.
	Lag time.Duration
}

// Roles of a replica.
const (
	RoleLeader   = "leader"
	RoleFollower = "follower"
	RoleClosed   = "closed" // it cannot be opened, or waits to be replaced
)

// Copy describes one replica of a journal.
type Copy struct {
	// Node is the name of the replica's node.
	Node string

	// Voter is false for a learner, which gets its vote when it has caught up.
	Voter bool

	// Alive is set if the node answers, and has not given the replica up as damaged.
	Alive bool

	// Behind counts the log entries that the replica lacks. It is -1 if this node does not lead.
	Behind int64

	// InStep is set if the replica helps to survive a loss: it votes, answers, can write and has all
	// but the latest entries. It is false if this node does not lead.
	InStep bool
}

// Status describes all replicas on this node.
func (r *Replicas) Status() (all []Journal) {
	if !r.HasCopies() {
		return nil
	}
	nodes := r.namedNodes()
	for _, s := range r.states() {
		if r.group(s.ID) != nil || !s.isUsable() { // otherwise it has just been removed
			all = append(all, r.groupOf(s).status(nodes))
		}
	}
	return all
}

// namedNodes is like nodes, but adds the members that have been down since this node's start, and so have only a name.
func (r *Replicas) namedNodes() map[string]Node {
	nodes := r.nodes()
	if r.o.Names == nil {
		return nodes
	}
	for id, name := range r.o.Names() {
		if _, known := nodes[id]; !known {
			nodes[id] = Node{ID: id, Name: name, onlyNamed: true}
		}
	}
	return nodes
}

// Holds reports whether this node has a replica of a journal with messages or channels of a topic.
func (r *Replicas) Holds(id, topic string) bool {
	g := r.group(id)
	if g == nil {
		return false
	}
	replica := g.currentState().replica
	return replica != nil && replica.Has(topic)
}

func (j *Journal) warn(format string, args ...any) {
	j.Warnings = append(j.Warnings, fmt.Sprintf(format, args...))
}

// status describes the journal as this replica sees it, with warnings for the operator.
func (g *group) status(nodes map[string]Node) Journal {
	s := g.currentState()
	j := Journal{ID: s.ID, Owner: nodes[NodeOf(s.Owner)].Name, Replicas: s.Replicas, Role: RoleClosed, Members: []Copy{}, Warnings: []string{}}
	j.OwnerID, j.Unread = NodeOf(s.Owner), s.Joined
	g.warnOfDamage(&j, s, nodes)
	if s.member == nil {
		return j
	}
	st, leads := s.member.Status(), s.member.Leads()
	j.Role, j.Leader = RoleFollower, nameOf(st.Leader, nodes)
	if leads && s.delivering { // only then are its messages counted and delivered
		j.Role = RoleLeader
	}
	awaitsLeader := st.Leader == "" && st.Unapplied && !st.CaughtUp
	j.Unread = awaitsLeader || (leads && !s.delivering) // this node may not know all topics in the log yet
	alive := j.describeReplicas(st, nodes, leads)
	mostAlive := 2*alive > voters(st)
	j.Majority = mostAlive && j.Leader != "" && g.isEstablished(st)
	switch {
	case g.age() < gossipDelay && voters(st) < s.Replicas:
		j.Warnings = []string{"it is being created"}
	case mostAlive && j.Leader == "": // recovery is not advised here, because it would deliver everything twice
		j.Waiting = s.replica.Unfinished()
		j.warn("no leader, although %d of %d replicas are on live nodes; if that lasts, the logs of those nodes say why", alive, s.Replicas)
	case !mostAlive:
		j.Waiting = s.replica.Unfinished()
		j.warn("no majority: %d of %d replicas can be used, so nothing can be published to it or delivered; if the others are damaged or lost for good, %s",
			alive, s.Replicas, g.recoveryAdvice(nodes))
	case !j.Majority: // it is new, or its policy asks for more replicas than there are nodes
		j.warn("%d of %d replicas: nothing can be published to it until another node has one", voters(st), s.Replicas)
	case len(st.Members) < s.Replicas:
		j.warn("%d of %d replicas: another node with room on its disk is needed", voters(st), s.Replicas)
	case leads && st.Changing && len(st.Members) == s.Replicas && len(j.Warnings) == 0: // the others may not know their last voter yet
		j.warn("a change of its members is not committed yet")
	}
	return j
}

// warnOfDamage adds a warning if this node's replica cannot be used.
func (g *group) warnOfDamage(j *Journal, s state, nodes map[string]Node) {
	switch {
	case s.SetBack:
		j.warn("the replica on %s was set back in time and has no vote; if the journal has no majority without it, %s",
			nameOf(s.Server, nodes), g.recoveryAdvice(nodes))
	case s.Disputed > 0:
		j.warn("the replica on %s has stopped because entry %d contradicts it; if the journal has no majority without it, "+
			"run there: nsqmesh journal recover --data-path=DIR %s", nameOf(s.Server, nodes), s.Disputed, s.ID)
	case s.Damaged:
		j.warn("the replica on %s is damaged and has no vote; if the journal has no majority without it, %s",
			nameOf(s.Server, nodes), g.recoveryAdvice(nodes))
	case s.fault != "":
		j.warn("the replica on %s cannot be used: %s", nodes[g.o.Node].Name, s.fault)
	}
}

// describeReplicas fills in the members and what is wrong with them. It returns how many voters can be used.
func (j *Journal) describeReplicas(st raftstore.MemberStatus, nodes map[string]Node, leads bool) (alive int) {
	inStep, zones := 0, map[string]int{}
	for _, m := range st.Members {
		node := nodes[NodeOf(m.Server)]
		damaged := node.hasDamaged(j.ID, m.Server)
		gone := st.Leader == "" && node.lacksReplica(j.ID, m.Server) // a leader may know a new replica before gossip does
		c := Copy{Node: nameOf(m.Server, nodes), Voter: m.Voter, Alive: node.Alive && !damaged && !gone && m.Silent < time.Minute, Behind: -1}
		problem := problemOf(j.ID, m, node)
		if leads { // only the leader knows how far behind the others are
			c.Behind, c.InStep = int64(m.Behind), problem == ""
		}
		j.Members = append(j.Members, c)
		if c.Voter && c.Alive {
			alive++
		}
		if c.InStep {
			inStep++
			zones[node.Zone]++
		}
		if node.Alive && m.Silent == 0 {
			j.Lag = max(j.Lag, m.Lag)
		}
		moving := !m.Voter && voters(st) >= j.Replicas // an extra replica, on which nothing depends yet
		canJudge := leads || !node.Alive || damaged    // a follower has only gossip to go by
		if problem != "" && !moving && canJudge {
			j.warn("the replica on %s %s", c.Node, problem)
		}
	}
	if leads {
		j.assessRisk(st, nodes, inStep, zones)
	}
	return alive
}

// assessRisk records whether the loss of one node or one zone would stop the journal. inStep counts the replicas that
// are in step with the leader, and zones counts them by zone.
func (j *Journal) assessRisk(st raftstore.MemberStatus, nodes map[string]Node, inStep int, zones map[string]int) {
	survives := func(loss int) bool { return 2*(inStep-loss) > voters(st) }
	j.Missing, j.AtRisk = max(0, j.Replicas-inStep), !survives(1)
	for _, zone := range slices.Sorted(maps.Keys(zones)) {
		if zones[zone] > 1 && !survives(zones[zone]) && hasZonesFor(j.Replicas, nodes) {
			j.AtRisk = true
			j.warn("%d of its replicas are in zone %s, whose loss would stop it", zones[zone], strings.Trim(zone, "/"))
		}
	}
}

// problemOf says why a member would not help its leader's group to survive a loss, or returns "".
func problemOf(id string, m raftstore.ReplicaStatus, node Node) string {
	switch {
	case node.hasDamaged(id, m.Server):
		return "is damaged"
	case !node.Alive || m.Silent > 0:
		return "does not answer"
	case m.Voter && node.lacksReplica(id, m.Server):
		return "is gone"
	case node.isRepairing(id):
		return "cannot read some messages, and waits for another replica to supply them"
	case m.Refuses:
		return "cannot be written"
	case node.isFull():
		return "is on a disk that is nearly full"
	case node.Sidecar:
		return "is on a sidecar, and waits for a permanent node to take it"
	case node.Stopping:
		return "is on a node that is stopping"
	case node.Draining:
		return "is on a node that is leaving"
	case !m.Voter || !m.InStep:
		return fmt.Sprintf("is catching up, %v behind", m.Lag.Round(time.Second))
	}
	return ""
}

// nameOf returns the name of a server's node, or its id if the name is not known.
func nameOf(server string, nodes map[string]Node) string {
	return cmp.Or(nodes[NodeOf(server)].Name, NodeOf(server))
}
