package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// HeldBack says which limit of its policy holds the channel's waiting messages back. It is empty if none does.
func (c *ChannelRow) HeldBack() string {
	if c.Throttled == "" {
		return ""
	}
	text := "held back by " + c.Throttled
	if c.SharedLimit {
		text += fmt.Sprintf(", which %d nodes share equally", len(c.Nodes))
	}
	return text
}

// describeThrottle adds the limit's value to Throttled, if the policies are known.
func (j *stuckDetector) describeThrottle(c *ChannelRow) {
	if c.Throttled == "" {
		return
	}
	for _, e := range j.all.EffectiveForChannel(c.Topic, c.Name) {
		if e.Setting == c.Throttled {
			c.Throttled += "=" + e.Value
			c.SharedLimit = len(c.Nodes) > 1 && !j.all.For(c.Topic).Homed()
		}
	}
}

// ignoredPolicyAlerts reports the nodes whose release ignores a part of a policy. The mesh refuses such a policy while it has one of them,
// but one may join later.
func (s *Safeties) ignoredPolicyAlerts() (list []Alert) {
	var needed []string
	for _, rule := range s.rules {
		if rule.Source == policy.Mesh {
			needed = append(needed, policy.Needs(rule.Pattern, rule.Policy)...)
		}
	}
	slices.Sort(needed)
	needed = slices.Compact(needed)
	for m, answer := range s.policies.answered() {
		ignored := slices.DeleteFunc(slices.Clone(needed), func(ability string) bool { return slices.Contains(answer.Abilities, ability) })
		if len(ignored) > 0 {
			what := strings.ReplaceAll(strings.Join(ignored, ", "), policy.ChannelPatterns, "policies for channels")
			list = append(list, Alert{Grave: true, Kind: "release", Node: m.Name, Text: "its release ignores " + what + "; upgrade it"})
		}
	}
	return list
}
