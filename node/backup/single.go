package backup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// planSingleTopics plans the policies for restoring single topics into a running mesh. Each topic gets those of its old
// settings that differ now, in a policy for its own name, because a pattern would change other topics too.
func planSingleTopics(c *choice, s *survey) (*plan, error) {
	p := &plan{rules: slices.DeleteFunc(withoutMarks(s.policies()), func(r policy.Rule) bool { return r.Source != policy.Mesh })}
	original := c.rules()
	for _, t := range c.Topics {
		old := c.oldName[t.Name]
		for _, channel := range channelPatterns(original, old, t.Channels) {
			saved := valuesOf(original.EffectiveForChannel(old, channel))
			if renamed := c.newName[saved[policy.DeadLetter]]; renamed != "" {
				saved[policy.DeadLetter] = renamed
			}
			if channel == "" {
				p.fitJobs(t.Name, old, saved, original.For(old))
				p.fitStorage(t.Name, saved, original.For(old), s)
			}
			if err := p.addMissingSettings(patternOf(t.Name, channel), saved, s); err != nil {
				return nil, err
			}
		}
		p.noteAdditions(t.Name, valuesOf(original.Effective(old)), s)
	}
	if c.leavesLetters {
		p.note("the dead letters in %s are left out; restore that topic too, with --as if it has letters now", policy.DefaultDeadLetters)
	}
	return p, nil
}

func patternOf(topic, channel string) string {
	if channel == "" {
		return topic
	}
	return topic + ":" + channel
}

// channelPatterns returns the CHANNEL parts for which a restore compares a topic's settings, the most general first: ""
// for the topic itself, then the channel patterns in rules, then the names of its channels.
func channelPatterns(rules policy.Rules, topic string, channels []Channel) []string {
	all := []string{""}
	for _, rule := range rules {
		if _, channel := policy.SplitPattern(rule.Pattern); channel != "" && policy.Concerns(rule.Pattern, topic) {
			all = append(all, channel)
		}
	}
	for _, c := range channels {
		all = append(all, c.Name)
	}
	return all
}

// valuesOf returns an effective policy, without the defaults and the limits that all topics of a pattern share.
func valuesOf(all []policy.Effective) policy.Policy {
	values := policy.Policy{}
	for _, e := range all {
		if e.Source != policy.Default && e.Setting != policy.MaxTopics && e.Setting != policy.MaxBytes {
			values[e.Setting] = e.Value
		}
	}
	return values
}

// fitJobs takes the schedule from the saved settings of a topic that gets a new name. Its ticks would come twice, and
// would create the copy again after it is deleted.
func (p *plan) fitJobs(topic, old string, saved policy.Policy, was policy.Limits) {
	if topic != old && was.Schedule != "" {
		delete(saved, policy.ScheduleSetting)
		p.note("%s does not get the schedule %q of %s", topic, was.Schedule, old)
	}
	if !was.Replace.IsZero() {
		p.note("%s gets its jobs as they were, also those that were rescheduled or cancelled since the backup", topic)
	}
	if !was.Unique.IsZero() {
		p.note("%s gets its jobs as they were, also those that were cancelled since the backup", topic)
	}
}

// fitStorage adapts the saved durability, replicas and home of a topic to the mesh that it is restored into. It never
// makes the topic less safe than the mesh asks now. was is the topic's policy in the backup.
func (p *plan) fitStorage(topic string, saved policy.Policy, was policy.Limits, s *survey) {
	now := p.inForce(s).For(topic)
	if now.Safety() > was.Safety() {
		delete(saved, "durability")
		delete(saved, "replicas")
	}
	p.fitReplicas(topic, saved, len(s.nodes))
	if was.Homed() && !now.Homed() && (was.NoRelay || now.NoRelay) { // a pattern has relay=false, with which a new home would be refused
		saved["relay"] = "true"
	}
	restored := was
	if saved[policy.ScheduleSetting] == "" { // a copy keeps its home, and so its durability, without the schedule
		restored.Schedule = ""
	}
	impliesHome := restored.NeedsHome()
	meshSetsHome := valuesOf(p.inForce(s).Effective(topic))[policy.HomeSetting] != ""
	switch {
	case !was.Homed():
	case !now.Homed() && (!impliesHome || meshSetsHome): // meshSetsHome can only mean home=off here
		saved[policy.HomeSetting] = policy.AutoHome
	default: // the saved home may be gone, and the topic gets one anyway: from the mesh's policies, or by key or dedupe
		delete(saved, policy.HomeSetting)
	}
}

// addMissingSettings adds to the plan those saved settings of a pattern that are not in force on all nodes.
func (p *plan) addMissingSettings(pattern string, saved policy.Policy, s *survey) error {
	c := policy.Change{Verb: policy.Merge, Pattern: pattern, Set: policy.Policy{}}
	for _, node := range s.nodes {
		now := valuesOf(p.inForceOn(node).EffectiveForChannel(policy.SplitPattern(pattern)))
		for name, value := range saved {
			if now[name] != value && policy.Check(pattern, policy.Policy{name: value}) == nil { // a channel cannot have all settings
				c.Set[name] = value
			}
		}
	}
	forKeys := takeKeySettings(c.Set)
	if len(c.Set) > 0 {
		if _, err := p.inForce(s).Judge(c); cmp.Or(c.Check(), err) != nil {
			return fmt.Errorf("the policies of the mesh do not allow %v: %w", c.Set, cmp.Or(c.Check(), err))
		}
		p.set(pattern, c.Set)
		p.note("%s gets the policy %v", pattern, c.Set)
	}
	p.addKeySettings(pattern, forKeys, s)
	return nil
}

// noteAdditions names the settings that a topic did not have, and that the mesh gives it now.
func (p *plan) noteAdditions(topic string, saved policy.Policy, s *survey) {
	added := valuesOf(p.inForce(s).Effective(topic))
	maps.DeleteFunc(added, func(name, value string) bool { return saved[name] == value })
	if len(added) > 0 {
		p.note("unlike in the backup, %s has %v", topic, added)
	}
}
