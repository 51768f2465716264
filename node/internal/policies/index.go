package policies

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// index finds the policy of a topic without reading the rules of all others, and parses each policy once. Each schedule
// has a rule and a topic of its own, so a pass over all topics would otherwise take quadratic time.
type index struct {
	all     policy.Rules
	general policy.Rules          // with a star in their topic part
	named   map[string]namedTopic // that a rule has as its topic part, or as its dead-letter topic

	replicas      func() []int // see policy.Rules.Replicas
	judgesByAge   func() bool
	keepsMessages func() bool

	mu     sync.RWMutex
	shared map[string]*policy.Limits // of the other topics and their channels, by the numbers of the general rules that apply to them
}

// maxShared bounds index.shared, because clients choose the names that are looked up.
const maxShared = 1024

type namedTopic struct {
	rules  func() policy.Rules
	limits func() policy.Limits
}

func newIndex(all policy.Rules) *index {
	x := &index{all: all, named: map[string]namedTopic{}, replicas: sync.OnceValue(all.Replicas), shared: map[string]*policy.Limits{}}
	x.judgesByAge = sync.OnceValue(func() bool { return slices.ContainsFunc(all, judgesByAge) })
	x.keepsMessages = sync.OnceValue(func() bool { return slices.ContainsFunc(all, keepsMessages) })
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

func judgesByAge(r policy.Rule) bool {
	l := policy.Rules{r}.ForPattern(r.Pattern)
	return l.Retain > 0 || l.MessageTTL > 0 || !l.Dedupe.IsZero()
}

func keepsMessages(r policy.Rule) bool { return len(policy.Keeping(r.Policy)) > 0 }

// rulesOf returns rules that give a topic and its channels the same policies as all rules do.
func (x *index) rulesOf(topic string) policy.Rules {
	if t, found := x.named[topic]; found {
		return t.rules()
	}
	return x.general
}

// For is like policy.Rules.For.
func (x *index) For(topic string) policy.Limits { return x.ForChannel(topic, "") }

// ForChannel is like policy.Rules.ForChannel.
func (x *index) ForChannel(topic, channel string) policy.Limits {
	if t, found := x.named[topic]; found {
		if channel != "" && t.rules().SinglesOut(topic, channel) {
			return t.rules().ForChannel(topic, channel)
		}
		return t.limits()
	}
	key := make([]byte, 0, 32)
	for i := range x.general {
		if policy.Applies(x.general[i].Pattern, topic, channel) {
			key = binary.AppendUvarint(key, uint64(i))
		}
	}
	x.mu.RLock()
	known := x.shared[string(key)]
	x.mu.RUnlock()
	if known != nil {
		return *known
	}
	limits := new(x.general.ForChannel(topic, channel))
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.shared) < maxShared && topic != "" { // to rules without a dead-letter topic, "" looks like theirs
		x.shared[string(key)] = limits
	}
	return *limits
}
