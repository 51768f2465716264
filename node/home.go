package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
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

// withHome completes a change of a policy with the home that it needs. A preview founds no journal, and leaves a wish as it is.
func (n *Node) withHome(ctx context.Context, c policy.Change, preview bool) (policy.Change, error) {
	if c.Verb == policy.Delete {
		return c, nil
	}
	wish, replicas := n.Policies().HomeWish(c)
	if wish == policy.NoHome {
		return c, nil
	}
	if home := policy.ParseHome(wish); wish == "" || !home.IsZero() {
		if wish != "" && (home.Replicas != replicas || !slices.Contains(n.Policies().Homes(), home)) {
			return c, fmt.Errorf("%w: %s: this mesh has no home %s with replicas=%d; write home=auto, or the name of a node",
				policy.ErrInvalid, c.Pattern, wish, replicas)
		}
		return c.WithHome(wish), nil
	}
	able := n.peers.Members().Where(func(m peers.Member) bool { return m.Alive && !m.Remembered && !m.Draining })
	i := slices.IndexFunc(able, func(m peers.Member) bool { return m.Name == wish || wish == policy.AutoHome && m.Self })
	if i < 0 && wish == policy.AutoHome && len(able) > 0 {
		i = 0
	}
	if i < 0 {
		return c, fmt.Errorf("%w: %s: home: %q must be auto, or the name of a node that is up and not draining", policy.ErrInvalid, c.Pattern, wish)
	}
	home := policy.Home{Replicas: replicas, ID: able[i].ID}
	if replicas > 1 {
		if preview {
			return c.WithHome(wish), nil
		}
		var err error
		if home.ID, err = n.o.OwnJournal(ctx, able[i].ID, replicas); err != nil {
			return c, fmt.Errorf("%w: node %s cannot found the home: %w", ErrNoQuorum, able[i].Name, err)
		}
	}
	return c.WithHome(home.String()), nil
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
