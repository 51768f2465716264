package policies

import (
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// index finds the policy of a topic without reading the rules of all others. Each schedule has a rule and a topic of its
// own, so a pass over all topics would otherwise take quadratic time.
type index struct {
	all     policy.Rules
	general policy.Rules          // with a star in their topic part
	named   map[string]namedTopic // that a rule has as its topic part, or as its dead-letter topic
}

type namedTopic struct {
	rules  func() policy.Rules
	limits func() policy.Limits
}

func newIndex(all policy.Rules) *index {
	x := &index{all: all, named: map[string]namedTopic{}}
	own := map[string]policy.Rules{}
	for _, rule := range all {
		if topic, _ := policy.SplitPattern(rule.Pattern); strings.Contains(topic, "*") {
			x.general = append(x.general, rule)
		} else {
			own[topic] = append(own[topic], rule)
		}
	}
	name := func(topic string, rules func() policy.Rules) {
		x.named[topic] = namedTopic{rules, sync.OnceValue(func() policy.Limits { return rules().For(topic) })}
	}
	for topic, rules := range own {
		name(topic, sync.OnceValue(func() policy.Rules {
			others := func(rule policy.Rule) bool { return !policy.Concerns(rule.Pattern, topic) }
			return policy.NewRules(slices.DeleteFunc(slices.Concat(x.general, rules), others))
		}))
	}
	for _, topic := range all.DeadLetterTopics() { // it depends on the rules of its sources
		name(topic, func() policy.Rules { return all })
	}
	return x
}

// rulesOf returns rules that give a topic and its channels the same policies as all rules do.
func (x *index) rulesOf(topic string) policy.Rules {
	if t, found := x.named[topic]; found {
		return t.rules()
	}
	return x.general
}

// For is like policy.Rules.For.
func (x *index) For(topic string) policy.Limits {
	if t, found := x.named[topic]; found {
		return t.limits()
	}
	return x.general.For(topic)
}
