package replicas

import (
	"fmt"
	"time"
)

// Journal describes this node's copy of a replicated journal and, if known, its group.
type Journal struct {
	ID       string
	Owner    string // node; empty if it is gone for good
	Replicas int    // wanted
	Role     string
	Leader   string // node; empty if none is known
	Members  []Copy
	Majority bool // it can be published to and delivered
	Missing  int  // copies that are not there or do not answer
	Warnings []string
}

// Roles of a copy.
const (
	RoleLeader   = "leader"
	RoleFollower = "follower"
	RoleClosed   = "closed" // it cannot be opened, or waits to be replaced
)

// Copy is one member of a group.
type Copy struct {
	Node   string
	Voter  bool // a spare gets a vote when it has caught up
	Alive  bool
	Behind int64 // entries that it lacks; -1 if this node does not lead
}

// Status describes all copies on this node.
func (r *Replicas) Status() (all []Journal) {
	nodes := r.nodes()
	for _, g := range r.all() {
		if g.membership().Ended == 0 {
			all = append(all, g.status(nodes))
		}
	}
	return all
}

// Holds reports whether this node has a copy of a journal with messages or channels of a topic.
func (r *Replicas) Holds(id, topic string) bool {
	g := r.group(id)
	if g == nil {
		return false
	}
	replica := g.currentState().replica
	return replica != nil && replica.Has(topic)
}

func (g *group) status(nodes map[string]Node) Journal {
	s := g.currentState()
	m := s.member
	name := func(server string) string {
		if n := nodes[NodeOf(server)]; n.Name != "" {
			return n.Name
		}
		return NodeOf(server)
	}
	j := Journal{ID: s.ID, Owner: nodes[NodeOf(s.Owner)].Name, Replicas: s.Replicas, Role: RoleClosed, Members: []Copy{}, Warnings: []string{}}
	young := time.Since(time.Unix(s.Since, 0)) < gossipDelay // it is still being created
	warn := func(format string, args ...any) {
		if !young {
			j.Warnings = append(j.Warnings, fmt.Sprintf(format, args...))
		}
	}
	if s.fault != "" {
		warn("the copy on this node cannot be used: %s", s.fault)
	}
	if m == nil {
		return j
	}
	st := m.Status()
	j.Role = RoleFollower
	leads := m.Leads()
	if leads && s.delivering { // only then are its messages counted and delivered
		j.Role = RoleLeader
	}
	if st.Leader != "" {
		j.Leader = name(st.Leader)
	}
	voters, alive := 0, 0
	for _, one := range st.Members {
		c := Copy{Node: name(one.Server), Voter: one.Voter, Alive: nodes[NodeOf(one.Server)].Alive, Behind: -1}
		if leads {
			c.Behind = int64(one.Behind)
			c.Alive = c.Alive && one.Silent < time.Minute
		}
		if j.Members = append(j.Members, c); c.Voter {
			voters++
			if c.Alive {
				alive++
			}
		}
		if !c.Alive {
			warn("the copy on %s does not answer", c.Node)
		}
	}
	j.Majority, j.Missing = j.Leader != "" && 2*alive > voters && g.isEstablished(st), max(0, s.Replicas-alive)
	switch {
	case j.Leader == "" || 2*alive <= voters:
		warn("no majority: %d of %d copies can be reached, so nothing can be published to it or delivered; if the others are lost for good: "+
			"nsqmesh journal recover %s", alive, s.Replicas, s.ID)
	case !j.Majority: // it is new, or its policy asks for more copies than there are nodes
		warn("%d of %d copies: nothing can be published to it until another node has one", voters, s.Replicas)
	case voters < s.Replicas:
		warn("%d of %d copies: another node is needed", voters, s.Replicas)
	}
	return j
}
