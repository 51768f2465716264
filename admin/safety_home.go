package admin

import (
	"cmp"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Home is the one journal or node that stores all publishes of a topic with key, dedupe, replace, unique or schedule.
type Home struct {
	// Journal is the id of the replicated journal. It is empty if the home is a single node.
	Journal string `json:"journal"`

	// Node names the node that takes the publishes or, if it is down, should. It is empty if there is
	// none.
	Node string `json:"node"`

	// Down says in words why publishes are refused. It is empty if they are not.
	Down string `json:"down"`

	// Handover says in words how far the move to another home is, or what holds it up. It is empty if
	// there is none.
	Handover string `json:"handover"`

	// Waits is set if the handover has been held up for some seconds.
	Waits bool `json:"waits"`

	// Unknown is set if no node has told the user who leads its journal.
	Unknown bool `json:"unknown,omitempty"`
}

// String names the home for people.
func (h Home) String() string {
	if h.Journal == "" {
		return cmp.Or(h.Node, "a node that is gone")
	}
	if h.Unknown {
		return "journal " + h.Journal + ", whose leader you may not see"
	}
	return "journal " + h.Journal + ", led by " + cmp.Or(h.Node, "no node")
}

// homeStatus returns the status of a topic's home. It prefers the report of a node that is handing it over, then this
// node's.
func (s *Safeties) homeStatus(topic string) (status api.Home) {
	for m, answer := range s.policies.answered() {
		switch one := answer.Homes[topic]; {
		case one.Handover != "":
			return one
		case status.At == "" || (m.Self && one.At != ""):
			status = one
		}
	}
	return status
}

// homeOf returns the state of a topic's home, which is the node or replicated journal that stores it, or nil for none.
func (s *Safeties) homeOf(h policy.Home) *Home {
	if h.IsZero() {
		return nil
	}
	if h.Replicas == 1 { // h.ID names a node, not a journal
		return s.homeOnNode(h.ID)
	}
	home := &Home{Journal: h.ID, Unknown: !s.journalsKnown}
	i := slices.IndexFunc(s.journals, func(j api.Journal) bool { return j.ID == h.ID })
	if i < 0 {
		if s.journalsKnown {
			home.Down = "no node that answers has a replica of its home" + lostHomeAdvice
		}
		return home
	}
	if _, state := replicasOf(&s.journals[i]); state == Halted {
		home.Down = "its home has no quorum"
	} else {
		home.Node = s.journals[i].Leader
	}
	return home
}

// homeOnNode returns the state of a home without replicas, which is the node with the id.
func (s *Safeties) homeOnNode(id string) *Home {
	switch m := s.members.named(id); {
	case m == nil && len(s.members) == 1 && s.members[0].ID == "": // a node without gossip does not say its id
		return &Home{Node: s.members[0].Name}
	case m == nil:
		return &Home{Down: "its home is a node that the mesh does not know" + lostHomeAdvice}
	case !m.reachable():
		return &Home{Node: m.Name, Down: "its home " + m.Name + " " + m.unreachableError().Error() + lostHomeAdvice}
	case m.Stopping:
		return &Home{Node: m.Name, Down: "its home " + m.Name + " is stopping"}
	default:
		return &Home{Node: m.Name}
	}
}

const lostHomeAdvice = "; if it is gone for good, set home=auto in the policy"
