package pages

import (
	"fmt"

	"github.com/nsqmesh/nsqmesh/admin"
)

type mesh struct {
	*admin.MeshView

	// Class is the CSS class of Verdict.
	Class string

	// Verdict summarizes the members' health.
	Verdict string

	Catalog catalog
}

// catalog summarizes the state of the catalog group.
type catalog struct {
	Class, Verdict string

	// Trouble is shown at the top of the page if there is no quorum.
	Trouble string

	// MaxIndex is the highest index that any node has applied.
	MaxIndex uint64
}

func (p *Pages) mesh(v *visit) error {
	m, err := p.Admin.Mesh(v.ctx())
	if err != nil {
		return err
	}
	body := mesh{MeshView: m, Catalog: catalogOf(m)}
	body.Class, body.Verdict = verdict(m)
	v.Title = "Mesh"
	v.JSON = "/api/v1/mesh"
	v.Body = body
	return nil
}

// verdict summarizes the health of the mesh in one sentence, with its CSS class.
func verdict(m *admin.MeshView) (class, text string) {
	var away, silent []string
	alive := 0
	for _, one := range m.Members {
		switch one.Status {
		case "alive":
			alive++
			if one.Error != "" && !one.Sidecar {
				silent = append(silent, one.Name)
			}
		case "left":
		default:
			away = append(away, one.Name+" is "+one.Status)
		}
	}
	switch {
	case len(m.Members) == 0:
		return "", "Gossip is off: this node runs alone."
	case m.Isolated:
		return "bad", "This node cannot reach any other member. It uses the last state it received."
	case len(away) > 0:
		return "bad", fmt.Sprintf("%d of %d members are alive: %s.", alive, len(m.Members), joinNames(away))
	case len(silent) > 0:
		return "warn", "All members count as alive, but there is no answer from " + joinNames(silent) + "."
	case !m.Agree:
		return "warn", "All members are alive, but their registries differ. This is normal for a few seconds after a change."
	case alive == 1:
		return "good", "This node is the only member."
	}
	return "good", fmt.Sprintf("All %d members are alive and in sync.", alive)
}

// catalogOf describes the health of the catalog group, and what to do about it.
func catalogOf(m *admin.MeshView) catalog {
	r := m.Raft
	if r == nil {
		return catalog{Verdict: "Raft is off for the catalog: every node can create, delete and pause, and the latest change wins. To turn it on, start a few nodes with --raft-bootstrap-expect. Replicated topics always use Raft."}
	}
	c := catalog{MaxIndex: r.AppliedIndex}
	for _, n := range m.RaftNodes {
		c.MaxIndex = max(c.MaxIndex, n.AppliedIndex) // the commit index also counts reads, which no node applies
	}
	trouble, grave := admin.RaftProblem(r)
	switch {
	case r.ClusterID == "":
		c.Class = "warn"
		c.Verdict = "Waiting for enough candidates (--raft-bootstrap-expect). Until then the latest change wins, as without raft."
	case !r.Authority:
		c.Verdict = "Turned off by a command: the latest change wins, as without raft. Turn it on again with nsqmesh raft on."
	case grave:
		c.Trouble = "The mesh has " + trouble + "."
		c.Class = "bad"
		c.Verdict = "Creating, deleting, pausing and setting policies for the whole mesh fail with NO_QUORUM. Messages, lookups and scope=local still work. Restart the missing voters; if they are permanently lost, stop a survivor and run nsqmesh raft recover --data-path=DIR there."
	case trouble != "":
		c.Class = "warn"
		c.Verdict = r.Leader + " leads, and " + trouble + "."
	default:
		c.Class = "good"
		c.Verdict = r.Leader + " leads, and all " + plural(r.Voters, "voter") + " are alive."
	}
	return c
}
