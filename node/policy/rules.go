package policy

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/names"
)

// Rule is a policy for the topics that match a name or pattern.
type Rule struct {
	Pattern string `json:"pattern"`
	Policy  Policy `json:"policy"`
	Source  string `json:"source"` // Mesh or File
}

// The sources of a rule. For the same pattern, the mesh overrides the node's own config file.
const (
	Mesh = "mesh"
	File = "file"
)

// Rules holds all rules of a node, the most general first, so that each overrides those before it. It never changes.
type Rules []Rule

// NewRules sorts rules. It leaves out those with an invalid pattern: Check refuses them, but a later release may not.
func NewRules(rules []Rule) Rules {
	kept := make(Rules, 0, len(rules))
	for _, r := range rules {
		if ValidPattern(r.Pattern) {
			kept = append(kept, r)
		}
	}
	slices.SortFunc(kept, func(a, b Rule) int {
		return cmp.Or(cmp.Compare(specificity(a.Pattern), specificity(b.Pattern)),
			strings.Compare(a.Pattern, b.Pattern), strings.Compare(a.Source, b.Source))
	})
	return kept
}

// specificity returns how many characters of a name a pattern fixes. A name without stars is more specific than any pattern.
func specificity(pattern string) int {
	stars := strings.Count(pattern, "*")
	if stars == 0 {
		return 1 << 10
	}
	return len(pattern) - stars
}

// For returns the effective policy of a topic.
func (r Rules) For(topic string) Limits { return r.inForce(topic).limits() }

// Replicas returns the numbers of replicas, above 1, that any rule asks for.
func (r Rules) Replicas() (all []int) {
	for _, rule := range r {
		var l Limits
		if text, sets := rule.Policy[replicas]; sets && l.set(replicas, text) == nil && l.Replicas > 1 && !slices.Contains(all, l.Replicas) {
			all = append(all, l.Replicas)
		}
	}
	return all
}

// ValidPattern reports whether s is the name of a topic, or would be one without its stars.
func ValidPattern(s string) bool {
	plain := strings.ReplaceAll(s, "*", "")
	return len(s) <= maxPattern && (names.ValidTopic(s) || plain != s && (plain == "" || names.ValidTopic(plain) || plain == "#ephemeral"))
}

const maxPattern = 64

// Matches reports whether a topic matches a pattern. A star stands for any number of characters.
func Matches(pattern, topic string) bool {
	first, rest, stars := strings.Cut(pattern, "*")
	if !stars {
		return pattern == topic
	}
	topic, found := strings.CutPrefix(topic, first)
	if !found {
		return false
	}
	for {
		part, next, more := strings.Cut(rest, "*")
		if !more {
			return strings.HasSuffix(topic, rest)
		}
		i := strings.Index(topic, part)
		if i < 0 {
			return false
		}
		topic, rest = topic[i+len(part):], next
	}
}

// Effective is one setting of an effective policy, and the rule that it comes from.
type Effective struct{ Setting, Value, Pattern, Source string }

// Effective returns the settings of a topic's effective policy in the order of Settings, without those that no rule sets.
func (r Rules) Effective(topic string) (all []Effective) {
	found := r.inForce(topic)
	for _, s := range settings {
		if e, sets := found[s.Name]; sets {
			all = append(all, e)
		}
	}
	return all
}

// inForce holds the settings of a topic by name.
type inForce map[string]Effective

func (r Rules) inForce(topic string) inForce {
	found := r.own(topic)
	r.inheritSafety(topic, found, nil)
	return found
}

// own returns the settings of the rules that match a topic. For each setting, the most specific rule wins. A topic is never its own
// dead-letter topic, because its messages would then be delivered forever.
func (r Rules) own(topic string) inForce {
	found := inForce{}
	for _, rule := range r {
		if !Matches(rule.Pattern, topic) {
			continue
		}
		for name, text := range rule.Policy {
			if new(Limits).set(name, text) == nil { // a value that this release cannot read is ignored
				found[name] = Effective{name, text, rule.Pattern, rule.Source}
			}
		}
	}
	if found[DeadLetter].Value == topic {
		delete(found, DeadLetter)
		delete(found, maxAttempts)
	}
	return found
}

func (f inForce) limits() (l Limits) {
	for _, e := range f {
		_ = l.set(e.Setting, e.Value) // own has validated it
	}
	l.RetainFromFile = f[retain].Source == File || f[retainBytes].Source == File
	if l.Retains() && l.Durability == InMemory {
		l.Durability = OnDisk // there is nothing to retain in memory
	}
	return l
}

// SharedSafety returns how safe a topic is on every node of the mesh, those of 0.2.0 included: without config files and dead letters.
func (r Rules) SharedSafety(topic string) Safety {
	return slices.DeleteFunc(slices.Clone(r), func(one Rule) bool { return one.Source != Mesh }).own(topic).limits().Safety()
}
