package guards

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// The kinds of an api.Weakness.
const (
	Differs    = "differs"
	Unreadable = "unreadable"
	Expires    = "expires"
	Plain      = "plain"
	Unfinished = "unfinished"
)

// Compare returns the security problems of a mesh: options that differ between nodes, unreadable files, expiring
// certificates, unencrypted links and a gossip key that is still optional. Node names come grouped by their encoded
// settings, so nodes that agree cost one decoding.
func Compare(nodesByNote map[string][]string, now time.Time) (all []api.Weakness) {
	s := survey{settings: map[string]nodesBy{}, unreadable: nodesBy{}, expiring: nodesBy{}, firstExpiry: map[string]int64{}}
	for text, nodes := range nodesByNote {
		s.add(decode(text), nodes, now)
	}
	for option, values := range s.settings {
		if len(values) > 1 {
			all = append(all, difference(option, values))
		}
	}
	for option, nodes := range s.unreadable {
		all = append(all, unreadable(option, nodes))
	}
	for option, nodes := range s.expiring {
		all = append(all, expiring(option, nodes, time.Unix(s.firstExpiry[option], 0), now))
	}
	if s.firstKey.isUnderWay() { // its advice also ends plain links, and theirs would split the mesh now
		all = append(all, s.firstKey.weakness(len(s.settings[Keys]) > 1))
	} else if len(s.plain) > 0 && s.nodes > 1 {
		all = append(all, plainLinks(s.plain))
	}
	for _, w := range all {
		slices.Sort(w.Nodes)
	}
	rank := map[string]int{Unfinished: -1} // status shows only the first few, and options differ during a round
	slices.SortFunc(all, func(a, b api.Weakness) int {
		return cmp.Or(rank[a.Kind]-rank[b.Kind], cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Option, b.Option))
	})
	return all
}

// nodesBy groups the names of nodes.
type nodesBy map[string][]string

func (g nodesBy) add(key string, nodes []string) { g[key] = append(g[key], nodes...) }

// survey holds what the notes say, by option.
type survey struct {
	nodes       int
	settings    map[string]nodesBy // and then by value
	unreadable  nodesBy
	expiring    nodesBy
	firstExpiry map[string]int64
	plain       []string
	firstKey    firstKey
}

// add files the nodes that share the security settings n under each of their option values and problems.
func (s *survey) add(n Note, nodes []string, now time.Time) {
	s.nodes += len(nodes)
	s.firstKey.add(n, nodes)
	for option, value := range n.Settings {
		if s.settings[option] == nil {
			s.settings[option] = nodesBy{}
		}
		s.settings[option].add(value, nodes)
	}
	for _, option := range n.Unreadable {
		s.unreadable.add(option, nodes)
	}
	for option, e := range n.Expiry {
		if now.Unix() >= e.Warn {
			s.expiring.add(option, nodes)
			s.firstExpiry[option] = min(cmp.Or(s.firstExpiry[option], e.At), e.At)
		}
	}
	if n.PlainLinks {
		s.plain = append(s.plain, nodes...)
	}
}

// difference reports an option whose values differ. It blames the nodes that do not have the most common value.
func difference(option string, values nodesBy) api.Weakness {
	w := api.Weakness{Kind: Differs, Option: option, Next: "Give all nodes the same: each one reaches the messages of all."}
	largestFirst := func(a, b string) int { return cmp.Or(len(values[b])-len(values[a]), cmp.Compare(a, b)) }
	var groups []string
	for i, value := range slices.SortedFunc(maps.Keys(values), largestFirst) {
		groups = append(groups, value+" on "+names(values[value]))
		if i > 0 {
			w.Nodes = append(w.Nodes, values[value]...)
		}
	}
	w.Text = "nodes differ in " + subject(option) + ": " + firstFew(groups, "; ")
	if option == Keys {
		w.Next = "Give all nodes the same file, and send them SIGHUP."
	}
	return w
}

func unreadable(option string, nodes []string) api.Weakness {
	return api.Weakness{
		Kind: Unreadable, Option: option, Nodes: nodes, Grave: true,
		Text: names(nodes) + " failed to reload " + subject(option) + ", so the old contents are still in force",
		Next: "Fix the file before the next restart: the node's log says what is wrong.",
	}
}

func expiring(option string, nodes []string, first, now time.Time) api.Weakness {
	w := api.Weakness{Kind: Expires, Option: option, Nodes: nodes, Grave: now.After(first), Next: "Replace the files: nodes read them within seconds."}
	verb := "expires"
	if w.Grave {
		verb = "expired"
	}
	w.Text = fmt.Sprintf("a certificate of --%s %s at %s, on %s", option, verb, first.UTC().Format("2006-01-02 15:04 MST"), names(nodes))
	return w
}

func plainLinks(nodes []string) api.Weakness {
	return api.Weakness{
		Kind: Plain, Option: Keys, Nodes: nodes,
		Text: "clients of " + names(nodes) + " must use TLS, but messages travel between nodes without it",
		Next: "Create a key with nsqmesh keyring generate, and give it to all nodes with --gossip-key-file.",
	}
}

func subject(option string) string {
	switch option {
	case Users:
		return "the users (--" + option + ")"
	case Keys:
		return "the gossip keys (--" + option + ")"
	}
	return "--" + option
}

func names(nodes []string) string { return firstFew(slices.Sorted(slices.Values(nodes)), ", ") }

// firstFew joins the first few words, and counts the rest.
func firstFew(words []string, separator string) string {
	const few = 4
	if len(words) <= few {
		return strings.Join(words, separator)
	}
	return fmt.Sprintf("%s and %d more", strings.Join(words[:few], separator), len(words)-few)
}
