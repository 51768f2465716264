package guards

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// The steps by which a node gets its first gossip key, in their order.
const (
	noKey = iota
	accepted
	used
	required
)

// keySteps has the name of each step, and the options of the restart that leads to it.
var keySteps = [...]struct{ name, restart string }{
	noKey:    {"no key", ""},
	accepted: {"accept", "with the key and --gossip-key-step=accept"},
	used:     {"use", "with the key and --gossip-key-step=use"},
	required: {"required", "with the key and without --gossip-key-step"},
}

// firstKey holds how far the nodes are in getting their first gossip key.
type firstKey struct {
	nodesAt [len(keySteps)][]string

	// openLinks is set if a node with a step needs no certificate for its links either.
	openLinks bool

	// usersWithoutKey is set if a node has users but no key. It would refuse to start with a step.
	usersWithoutKey bool
}

// add files the nodes that share the security settings n.
func (k *firstKey) add(n Note, nodes []string) {
	step := required
	switch {
	case n.KeyStep == gossip.KeyAccepted:
		step = accepted
	case n.KeyStep == gossip.KeyUsed:
		step = used
	case !n.has(Keys):
		step = noKey
		k.usersWithoutKey = k.usersWithoutKey || n.has(Users)
	}
	k.nodesAt[step] = append(k.nodesAt[step], nodes...)
	k.openLinks = k.openLinks || (n.KeyStep != "" && !n.CertifiedLinks)
}

func (k *firstKey) isUnderWay() bool { return len(k.nodesAt[accepted])+len(k.nodesAt[used]) > 0 }

// weakness lists the nodes by their steps, and advises those that are furthest behind. The change
// must be under way.
func (k *firstKey) weakness(keysDiffer bool) api.Weakness {
	var groups []string
	behind, ahead := required, noKey
	for step, nodes := range k.nodesAt {
		if len(nodes) > 0 {
			groups = append(groups, keySteps[step].name+" on "+names(nodes))
			behind, ahead = min(behind, step), step
		}
	}
	effect := "anybody can still join"
	if !k.openLinks {
		effect = "gossip is still open, although links need a certificate"
	}
	w := api.Weakness{
		Kind: Unfinished, Option: "gossip-key-step", Nodes: slices.Concat(k.nodesAt[:required]...),
		Text: "not all nodes require the gossip key yet, so " + effect + ": " + strings.Join(groups, "; "),
	}
	switch {
	case k.usersWithoutKey:
		w.Next = "Nodes with --auth-file take no steps, so restart all nodes together " + keySteps[required].restart + "."
	case keysDiffer:
		w.Next = "First give all nodes the same gossip keys, or the next step can split the mesh."
	default:
		next := max(behind+1, ahead-1) // nodes work together only if they are at most one step apart
		w.Next = "If no node or sidecar is missing, restart " + names(k.nodesAt[behind]) + " " + keySteps[next].restart + ", one at a time."
	}
	return w
}
