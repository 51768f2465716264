package backup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A restore begins by setting a policy for a name of this form, and ends by deleting it. So the whole mesh knows of one that has not finished,
// also after a restart.
const markerPrefix = "nsqmesh-restore-"

func marker(h Head) string { return markerPrefix + h.Began.UTC().Format("20060102-150405.000") }

func isMarker(r policy.Rule) bool { return strings.HasPrefix(r.Pattern, markerPrefix) }

// Errors of a mesh that Restore leaves as it is.
var (
	ErrNotEmpty    = errors.New("the mesh is not empty")
	ErrInterrupted = errors.New("a restore of this backup has not finished in the mesh")
)

// plan holds the policies that a backup gets in a mesh.
type plan struct {
	rules policy.Rules // of the mesh
	notes []string     // how they differ from those of the backup
}

func (p *plan) note(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

// newPlan adapts the policies of a backup to the nodes of a survey.
func newPlan(c *Catalog, s *survey) *plan {
	p, original, wanted := &plan{}, policy.NewRules(c.Policies), map[string]policy.Policy{}
	for _, rule := range original { // for each pattern the file's comes first, and the mesh's overrides it
		if rule.Source == policy.File && s.allHave(rule) || isMarker(rule) {
			continue
		}
		if rule.Source == policy.File {
			p.note("the policy for %s was in a config file, and is now one of the mesh", rule.Pattern)
		}
		wanted[rule.Pattern] = policy.Change{Verb: policy.Merge, Set: rule.Policy}.Apply(wanted[rule.Pattern])
	}
	var all []policy.Rule
	homes := map[string]string{} // the name of a node for each home of the backup, so that they are shared and spread as they were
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
	for _, rule := range slices.Backward(policy.NewRules(all)) { // in the order in which they are set
		change := policy.Change{Verb: policy.Replace, Pattern: rule.Pattern, Set: rule.Policy}
		if _, err := p.rules.Judge(change); cmp.Or(change.Check(), err) != nil {
			p.note("the policy for %s (%v) is left out: %v", rule.Pattern, rule.Policy, cmp.Or(change.Check(), err))
			continue
		}
		p.rules = p.rules.With(rule.Pattern, rule.Policy)
	}
	inForce := p.inForce(s)
	for _, t := range c.Topics { // one may have had replicas from a general policy, and durability=memory from its own
		if original.For(t.Name).Replicas > 1 && !inForce.For(t.Name).Durable() {
			own := policy.Change{Verb: policy.Merge, Set: policy.Policy{"durability": "fsync"}}.Apply(p.rules.Of(t.Name))
			p.rules = p.rules.With(t.Name, own)
			p.note("%s gets durability=fsync, so that it stays durable", t.Name)
		}
	}
	return p
}

// inForce returns the rules of the plan together with those of the nodes' config files.
func (p *plan) inForce(s *survey) policy.Rules {
	files := slices.DeleteFunc(s.policies(), func(r policy.Rule) bool { return r.Source != policy.File })
	return policy.NewRules(append(files, p.rules...))
}

// fitReplicas lowers the replicas of a policy to what a number of nodes allows.
func (p *plan) fitReplicas(pattern string, settings policy.Policy, nodes int) {
	replicas, _ := strconv.Atoi(settings["replicas"])
	if replicas <= nodes {
		return
	}
	instead := policy.Policy{"replicas": strconv.Itoa(fewestReplicas)}
	if nodes < fewestReplicas {
		instead = policy.Policy{"replicas": "1", "durability": "fsync"}
	}
	maps.Copy(settings, instead)
	p.note("%s gets %v, because the mesh has too few nodes for replicas=%d; when it has more, run nsqmesh policy change '%[1]s' replicas=%[3]d",
		pattern, instead, replicas)
}

// allHave reports whether each node has a rule.
func (s *survey) allHave(rule policy.Rule) bool {
	return !slices.ContainsFunc(s.nodes, func(node surveyed) bool {
		return !slices.ContainsFunc(node.Policies, func(r policy.Rule) bool {
			return r.Pattern == rule.Pattern && r.Source == rule.Source && maps.Equal(r.Policy, rule.Policy)
		})
	})
}

// checkNodes returns an error unless every node is up and can store the messages of a backup. One that is away may hold data.
func (s *survey) checkNodes(backup *Summary) error {
	if len(s.unheard) > 0 {
		return errors.New(s.unheard[0])
	}
	if len(s.absent) > 0 {
		return fmt.Errorf("%s is down: start it, or run nsqmesh mesh forget %[1]s if it is gone for good", s.absent[0].Name)
	}
	for _, node := range s.nodes {
		if node.Unjoined {
			return errors.New(unjoined(node.Name))
		}
		if node.Draining {
			return fmt.Errorf("%s is draining: stop it, or cancel the drain", node.Name)
		}
		if node.MaxMsgSize > 0 && int64(backup.largest) > node.MaxMsgSize {
			return fmt.Errorf("the backup has a message of %d bytes: raise --max-msg-size of %s, which is %d", backup.largest, node.Name, node.MaxMsgSize)
		}
	}
	return nil
}

// checkEmpty returns an error if the mesh has a lasting topic, or a policy that the plan does not have as it is.
func (p *plan) checkEmpty(s *survey) error {
	const advice = "a restore would mix with that, or deliver messages twice. Use a new mesh, or stop all clients and delete it"
	if topics := s.topics(); len(topics) > 0 {
		more := ""
		if len(topics) > 1 {
			more = fmt.Sprintf(" and %d more", len(topics)-1)
		}
		return fmt.Errorf("%w: it has the topic %s%s, and %s", ErrNotEmpty, topics[0].Name, more, advice)
	}
	for _, rule := range s.policies() {
		if rule.Source == policy.Mesh && !maps.Equal(rule.Policy, p.rules.Of(rule.Pattern)) {
			return fmt.Errorf("%w: it has a policy for %s, and %s", ErrNotEmpty, rule.Pattern, advice)
		}
	}
	return nil
}
