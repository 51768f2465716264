package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Restored describes a restore.
type Restored struct {
	Nodes      int      `json:"nodes"`
	Policies   int      `json:"policies"`
	Topics     int      `json:"topics"`
	Messages   int64    `json:"messages"`
	Bytes      int64    `json:"bytes"`
	MaybeTwice int64    `json:"maybe_twice"` // messages that were sent again because a node's answer was lost
	Notes      []string `json:"notes"`       // how the mesh differs from the one that was backed up
}

// ErrUnfinished wraps the errors of a restore that has begun to change the mesh.
var ErrUnfinished = errors.New("the restore has not finished")

// Restore fills an empty mesh from a backup, whose summary Verify has returned. If an earlier restore of the same backup has not finished, it
// returns ErrInterrupted or, with startOver, deletes the backup's topics and begins again.
func Restore(ctx context.Context, m Mesh, backup *Summary, in io.Reader, startOver bool) (*Restored, error) {
	s, err := m.survey(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.checkNodes(backup); err != nil {
		return nil, err
	}
	r := &restorer{mesh: &m, backup: backup, nodes: s.nodes, plan: newPlan(&backup.Catalog, s), marker: marker(backup.Head),
		taker: map[detour]int{}}
	r.inForce, r.forecast = r.plan.inForce(s), newForecast(&backup.Catalog, r.plan, s)
	if s.policies().Of(r.marker) == nil {
		err = r.plan.checkEmpty(s)
	} else if !startOver {
		err = ErrInterrupted
	}
	if err != nil {
		return nil, err
	}
	if err := r.run(ctx, in); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	r.done.Nodes, r.done.Policies, r.done.Topics, r.done.Notes = len(r.nodes), len(r.plan.rules), len(backup.Topics), append([]string{}, r.plan.notes...)
	return &r.done, nil
}

type restorer struct {
	mesh     *Mesh
	backup   *Summary
	nodes    []surveyed
	plan     *plan
	inForce  policy.Rules // once the plan is carried out
	forecast *forecast
	marker   string
	done     Restored

	taker map[detour]int // how many nodes further the last batch was taken
}

func (r *restorer) run(ctx context.Context, in io.Reader) error {
	if err := r.changePolicy(ctx, policy.Change{Verb: policy.Replace, Pattern: r.marker, Set: policy.Policy{"auto-create": "false"}}); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{
		r.clear, r.suspendDropping, r.setStorage, r.awaitPolicies, r.createTopics,
		func(ctx context.Context) error { return r.storeAll(ctx, in) },
		r.setLimits, r.awaitPolicies, r.resumeDropping,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return r.remove(ctx, nil, []string{r.marker})
}

// post sends a request that may be repeated to a node.
func (r *restorer) post(ctx context.Context, node int, path string, query url.Values, content []byte, into any) error {
	return r.mesh.retry(ctx, func() error { return r.mesh.Client.Post(ctx, r.nodes[node].HTTP, path, query, content, into) })
}

// changePolicy asks the same node each time, because a change builds on the policy that its node has.
func (r *restorer) changePolicy(ctx context.Context, c policy.Change) error {
	return r.post(ctx, 0, "/policy/"+string(c.Verb), url.Values{"pattern": {c.Pattern}}, c.Body(), nil)
}

// clear removes what an earlier restore has left, and policies that would act on the messages while they arrive.
func (r *restorer) clear(ctx context.Context) error {
	var topics, patterns []string
	for _, t := range r.backup.Topics {
		topics = append(topics, t.Name)
	}
	for _, rule := range r.plan.rules {
		patterns = append(patterns, rule.Pattern)
	}
	return r.remove(ctx, topics, patterns)
}

// remove deletes topics, which are sorted, and policies. It returns when no node has any of them.
func (r *restorer) remove(ctx context.Context, topics, patterns []string) error {
	deleted := map[string]bool{} // each only once: a second delete that arrives late could meet the new topic
	return r.mesh.retry(ctx, func() error {
		s, err := r.mesh.survey(ctx)
		if err != nil {
			return err
		}
		var left error
		remove := func(kind, argument, name string) {
			left = fmt.Errorf("the %s %s is not deleted on all nodes yet: is a client using it?", kind, name)
			for _, node := range s.nodes {
				if key := kind + " " + name; !deleted[key] {
					deleted[key] = r.mesh.Client.Post(ctx, node.HTTP, "/"+kind+"/delete", url.Values{argument: {name}, "scope": {"mesh"}}, nil, nil) == nil
				}
			}
		}
		for _, t := range s.topics() {
			if _, found := slices.BinarySearch(topics, t.Name); found {
				remove("topic", "topic", t.Name)
			}
		}
		for _, rule := range s.policies() {
			if rule.Source == policy.Mesh && slices.Contains(patterns, rule.Pattern) {
				remove("policy", "pattern", rule.Pattern)
			}
		}
		return left
	})
}

// A policy is set in parts. The first two say where messages are stored, and a home must fit the replicas of all policies. The other
// settings are limits, which could refuse messages while they arrive, or drop them (limits.go).
var (
	storageSettings = []string{"durability", "replicas", "retain", "retain-bytes", policy.DeadLetter}
	homeSettings    = []string{policy.Key, policy.Dedupe, "dedupe-window", policy.HomeSetting}
)

// changes returns the changes that set the settings which wanted selects. The most specific come first, because they may lift the limits of
// the others.
func (r *restorer) changes(wanted func(setting string) bool) (all []policy.Change) {
	for _, rule := range slices.Backward(r.plan.rules) {
		c := policy.Change{Verb: policy.Merge, Pattern: rule.Pattern, Set: maps.Clone(rule.Policy)}
		if maps.DeleteFunc(c.Set, func(name, _ string) bool { return !wanted(name) }); len(c.Set) > 0 {
			all = append(all, c)
		}
	}
	return all
}

// setStorage sets where messages are stored.
func (r *restorer) setStorage(ctx context.Context) error {
	for _, settings := range [][]string{storageSettings, homeSettings} {
		for _, c := range r.changes(func(name string) bool { return slices.Contains(settings, name) }) {
			if err := r.changePolicy(ctx, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitPolicies waits until all nodes have the same policies of the mesh.
func (r *restorer) awaitPolicies(ctx context.Context) error {
	return r.mesh.retry(ctx, func() error {
		s, err := r.mesh.survey(ctx)
		if err == nil && slices.ContainsFunc(s.policies(), func(rule policy.Rule) bool { return rule.Source == policy.Mesh && !s.allHave(rule) }) {
			err = errors.New("the policies have not reached all nodes yet")
		}
		return err
	})
}

// createTopics creates and pauses topics and channels: those with messages on all nodes, the others on one.
func (r *restorer) createTopics(ctx context.Context) error {
	for i, t := range r.backup.Topics {
		for n := range r.nodes {
			if r.backup.Contents[t.Name] == nil && n != i%len(r.nodes) {
				continue
			}
			for _, queue := range append([]Channel{{Paused: t.Paused}}, t.Channels...) {
				if err := r.create(ctx, n, t.Name, queue); err != nil {
					return fmt.Errorf("create topic %s: %w", t.Name, err)
				}
			}
		}
	}
	return nil
}

// create creates a channel or, for one without a name, its topic.
func (r *restorer) create(ctx context.Context, node int, topic string, c Channel) error {
	kind, query := "/topic", url.Values{"topic": {topic}}
	if c.Name != "" {
		kind = "/channel"
		query.Set("channel", c.Name)
	}
	if err := r.post(ctx, node, kind+"/create", query, nil, nil); err != nil || !c.Paused {
		return err
	}
	return r.post(ctx, node, kind+"/pause", query, nil, nil)
}

// setLimits sets the limits that drop nothing.
func (r *restorer) setLimits(ctx context.Context) error {
	for _, c := range r.changes(func(name string) bool {
		return !slices.Contains(storageSettings, name) && !slices.Contains(homeSettings, name) && harmless[name] == ""
	}) {
		if err := r.changePolicy(ctx, c); err != nil {
			return err
		}
	}
	return nil
}
