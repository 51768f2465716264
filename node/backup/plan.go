package backup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// plan holds the policies that a backup gets in a mesh.
type plan struct {
	// rules holds all mesh-wide policies after the restore, without those of config files.
	rules policy.Rules

	// notes tells the user how the mesh will differ from the backup.
	notes []string
}

func (p *plan) note(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

// noteAbout adds a note that names some topics, if there are any.
func (p *plan) noteAbout(topics []string, sentence string) {
	if len(topics) > 0 {
		p.notes = append(p.notes, fmt.Sprintf(sentence, strings.Join(slices.Sorted(slices.Values(topics)), ", ")))
	}
}

// set adds settings to the policy for a pattern.
func (p *plan) set(pattern string, settings policy.Policy) {
	p.rules = p.rules.With(pattern, policy.Change{Verb: policy.Merge, Set: settings}.Apply(p.rules.Of(pattern)))
}

// rules returns the policies of a backup, in a form that a restore can set.
func (c *Catalog) rules() policy.Rules {
	all := withoutMarks(c.Policies)
	for i := range all {
		all[i].Policy = policy.WithoutSlips(all[i].Policy)
	}
	return all
}

// newPlan returns the policies for a full restore, with notes for the user on what differs from the backup. Rules that
// the mesh would refuse are left out.
func newPlan(c *Catalog, s *survey) *plan {
	p, original := &plan{}, c.rules()
	fitted, forKeys := p.fitRules(original, s), map[string]policy.Policy{}
	accepted := policy.NewIndex(nil)
	for _, rule := range slices.Backward(fitted) { // the most specific first, as in setPolicies
		forKeys[rule.Pattern] = takeKeySettings(rule.Policy)
		if len(rule.Policy) == 0 {
			continue
		}
		change := policy.Change{Verb: policy.Replace, Pattern: rule.Pattern, Set: rule.Policy}
		if _, err := accepted.Around(rule.Pattern, rule.Policy).Judge(change); cmp.Or(change.Check(), err) != nil {
			p.note("the policy for %s (%v) is left out: %v", rule.Pattern, rule.Policy, cmp.Or(change.Check(), err))
			continue
		}
		accepted = accepted.WithAll(map[string]policy.Policy{rule.Pattern: rule.Policy})
	}
	p.rules = accepted.Rules()
	for _, rule := range fitted {
		p.addKeySettings(rule.Pattern, forKeys[rule.Pattern], s)
	}
	before, after := policy.NewIndex(original), policy.NewIndex(p.inForce(s))
	for _, t := range c.Topics { // a topic that was durable only through its replicas may have lost them above
		if before.For(t.Name).Replicas > 1 && !after.For(t.Name).Durable() {
			p.set(t.Name, policy.Policy{"durability": "fsync"})
			p.note("%s gets durability=fsync, so that it stays durable", t.Name)
		}
	}
	return p
}

// takeKeySettings removes the settings that need a key from a policy, and returns them. Another pattern may bring that key later.
func takeKeySettings(from policy.Policy) policy.Policy {
	taken := maps.Clone(from)
	maps.DeleteFunc(taken, func(name, _ string) bool { return !policy.NeedsKey(name) })
	maps.DeleteFunc(from, func(name, _ string) bool { return policy.NeedsKey(name) })
	return taken
}

// addKeySettings adds settings that need a key to the plan, once that has all keys. Those without one had no effect, and are left out.
func (p *plan) addKeySettings(pattern string, settings policy.Policy, s *survey) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		c := policy.Change{Verb: policy.Merge, Pattern: pattern, Set: policy.Policy{name: settings[name]}}
		if _, err := p.inForce(s).Judge(c); err != nil {
			p.note("%v of %s is left out: %v", c.Set, pattern, err)
		} else {
			p.set(pattern, c.Set)
		}
	}
}

// fitRules adapts the rules of a backup to the new nodes. Rules from config files that those lack become policies of
// the mesh, homes are reassigned, unknown settings are left out, and replicas are lowered if necessary.
func (p *plan) fitRules(original policy.Rules, s *survey) policy.Rules {
	wanted := map[string]policy.Policy{}
	for _, rule := range original { // sorted so that the mesh's rule for a pattern overrides that of a config file
		if rule.Source == policy.File && s.allHave(rule) {
			continue
		}
		if rule.Source == policy.File {
			p.note("the policy for %s was in a config file, and is now one of the mesh", rule.Pattern)
		}
		wanted[rule.Pattern] = policy.Change{Verb: policy.Merge, Set: rule.Policy}.Apply(wanted[rule.Pattern])
	}
	var all []policy.Rule
	homes := map[string]string{} // maps old homes to new nodes, so that patterns which shared a home still do
	for _, pattern := range slices.Sorted(maps.Keys(wanted)) {
		if home := wanted[pattern][policy.HomeSetting]; home != "" && home != policy.NoHome && home != policy.AutoHome {
			homes[home] = cmp.Or(homes[home], s.nodes[len(homes)%len(s.nodes)].Name)
			wanted[pattern][policy.HomeSetting] = homes[home]
		}
		maps.DeleteFunc(wanted[pattern], func(name, value string) bool {
			err := policy.Check(pattern, policy.Policy{name: value})
			if err != nil {
				p.note("%s=%s of %s is left out, because this release does not know it", name, value, pattern)
			}
			return err != nil
		})
		p.fitReplicas(pattern, wanted[pattern], len(s.nodes))
		all = append(all, policy.Rule{Pattern: pattern, Policy: wanted[pattern], Source: policy.Mesh})
	}
	return policy.NewRules(all)
}

// inForce returns the rules of the plan together with those of the nodes' config files. If a node has no
// durable default, no topic may count on it.
func (p *plan) inForce(s *survey) policy.Rules {
	files := slices.DeleteFunc(s.policies(), func(r policy.Rule) bool { return r.Source != policy.File })
	if slices.ContainsFunc(s.nodes, func(node surveyed) bool { return !node.HasDefaults }) {
		files = append(files, policy.Rule{Pattern: "*", Policy: policy.Policy{"durability": "memory"}, Source: policy.Default})
	}
	return policy.NewRules(append(files, p.rules...))
}

// inForceOn returns the rules that a node will have after the restore: the planned ones and those of its config file.
func (p *plan) inForceOn(node surveyed) policy.Rules {
	return p.inForce(&survey{nodes: []surveyed{node}})
}

// inForceOnEach returns the rules that each node will have after the restore.
func (p *plan) inForceOnEach(s *survey) (all []*policy.Index) {
	for _, node := range s.nodes {
		all = append(all, policy.NewIndex(p.inForceOn(node)))
	}
	return all
}

// fitReplicas lowers the replicas of a policy to what a number of nodes allows.
func (p *plan) fitReplicas(pattern string, settings policy.Policy, nodes int) {
	replicas, _ := strconv.Atoi(settings["replicas"])
	if replicas <= nodes {
		return
	}
	instead := policy.Policy{"replicas": strconv.Itoa(minReplicas)}
	if nodes < minReplicas {
		instead = policy.Policy{"replicas": "1", "durability": "fsync"}
	}
	maps.Copy(settings, instead)
	p.note("%s gets %v, because the mesh has too few nodes for replicas=%d; when it has more, run nsqmesh policy change '%[1]s' replicas=%[3]d",
		pattern, instead, replicas)
}

// allHave reports whether every node that has answered has exactly this rule.
func (s *survey) allHave(rule policy.Rule) bool {
	return !slices.ContainsFunc(s.nodes, func(node surveyed) bool {
		return !slices.ContainsFunc(node.Policies, func(r policy.Rule) bool {
			return r.Pattern == rule.Pattern && r.Source == rule.Source && maps.Equal(r.Policy, rule.Policy)
		})
	})
}
