package node

import (
	"errors"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// ErrIsHome refuses the drain of a node that is the home of some topics.
var ErrIsHome = errors.New("this node is the home of topics")

// homeOf returns the home that a policy names. p may be nil.
func homeOf(p *policy.Limits) policy.Home {
	if p == nil {
		return policy.Home{}
	}
	return p.Home
}

func (n *Node) isHome(h policy.Home) bool { return h.Replicas == 1 && h.ID == n.registry.ID() }

// leadsHome is like isHome, and also true for a journal that this node leads now.
func (n *Node) leadsHome(h policy.Home) bool {
	return n.isHome(h) || h.Replicas > 1 && n.o.Queues.Journals.Leads(h.ID)
}

// mayDrain refuses to drain a node that is a home: its messages would lose their order, and its topics every publish.
func (n *Node) mayDrain() error {
	var patterns []string
	for _, rule := range n.Policies() {
		if n.isHome(policy.ParseHome(rule.Policy[policy.HomeSetting])) {
			patterns = append(patterns, rule.Pattern)
		}
	}
	if patterns == nil {
		return nil
	}
	return fmt.Errorf("%w (%s): first give them replicas=3, or another node with home=NAME", ErrIsHome, strings.Join(patterns, ", "))
}
