package policies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// checkPolicies returns the policies of a definition in their normal form, and what is wrong with each by itself.
func checkPolicies(given map[string]map[string]string) (all map[string]policy.Policy, problems []api.Problem) {
	all = map[string]policy.Policy{}
	for _, pattern := range slices.Sorted(maps.Keys(given)) {
		p := policy.Policy(given[pattern]).Normal()
		all[pattern] = p
		if err := policy.Check(pattern, p); err != nil {
			problems = append(problems, api.Problem{Key: api.PolicyKey(pattern), Text: err.Error()})
		}
		for _, name := range slices.Sorted(maps.Keys(p)) {
			if err := policy.CheckPortable(pattern, name, p[name]); err != nil {
				problems = append(problems, api.Problem{Key: api.PolicyKey(pattern, name), Text: err.Error()})
			}
		}
	}
	return all, problems
}

// compare plans how nsqmesh apply gets from rules to goal: the changes, a safe order for them, and their effect on
// stored messages. It judges them together, since one change may prevent the loss that another would cause alone.
func (pc *Changer) compare(ctx context.Context, rules, goal policy.Rules) (c api.Comparison) {
	changes, asExported := rules.ChangesTo(goal), rules.Portable().OfMesh()
	present, wanted := policy.NewIndex(rules), policy.NewIndex(goal)
	var added []string
	var effects api.PolicyChange
	for _, change := range changes {
		if ctx.Err() != nil {
			return api.Comparison{Problems: []api.Problem{{Text: "there are too many changes of policies to compare in time: apply them in parts"}}}
		}
		before, after := asExported[change.Pattern], wanted.Of(change.Pattern)
		if present.Of(change.Pattern) == nil {
			added = append(added, change.Pattern)
		}
		c.Policies = append(c.Policies, api.PolicyChange{Pattern: change.Pattern, Before: before, After: after})
		c.Problems = append(c.Problems, pc.checkEachSetting(change)...)
		around := wanted.Around(change.Pattern, before)
		// Each change is judged as if it came last.
		notes, err := around.With(change.Pattern, before).Judge(change)
		if err != nil {
			c.Problems = append(c.Problems, api.Problem{Key: api.PolicyKey(change.Pattern), Text: err.Error()})
		}
		for _, note := range append(pc.scheduleNotes(change, around), notes...) {
			effects.Notes = append(effects.Notes, change.Pattern+": "+note)
		}
		for _, warning := range present.RulesOf(change.Pattern).ListWarnings(change) {
			effects.Doubts = append(effects.Doubts, change.Pattern+": "+warning)
		}
	}
	// Policies that are to be pruned still count, because their steps may come last.
	if err := pc.policies.checkRoom(added...); err != nil {
		c.Problems = append(c.Problems, api.Problem{Text: err.Error()})
	}
	if changes == nil || c.Problems != nil {
		return c
	}
	steps, final, err := rules.Steps(goal, func(r policy.Rules, step policy.Change) (policy.Rules, error) { return pc.try(ctx, r, step) })
	if stuck, is := errors.AsType[*policy.StepError](err); is {
		return api.Comparison{Problems: []api.Problem{{Key: api.PolicyKey(stuck.Pattern), Text: stuck.Error()}}}
	}
	for _, step := range steps {
		c.PolicySteps = append(c.PolicySteps, api.PolicyStep{Pattern: step.Pattern, Set: step.Set, Unset: step.Unset})
	}
	changed, reached := map[string]policy.Policy{}, policy.NewIndex(final)
	for _, change := range changes {
		before, after := present.RulesOf(change.Pattern), reached.RulesOf(change.Pattern)
		changed[change.Pattern] = after.Of(change.Pattern)
		// Ends lists the guarantees that are lost.
		effects.Ends = append(effects.Ends, before.EndsUnder(after, change.Pattern)...)
		pc.explainHomes(change, after, &effects)
	}
	slices.Sort(effects.Ends)
	effects.Ends = slices.Compact(effects.Ends)
	pc.addEffects(ctx, present, lossQuestion{Several: changed}, &effects)
	c.Plan = effects.Plan()
	return c
}

// checkEachSetting returns a problem for each setting of a change for which the mesh's nodes are too
// old or too few.
func (pc *Changer) checkEachSetting(c policy.Change) (problems []api.Problem) {
	for _, name := range slices.Sorted(maps.Keys(c.Set)) {
		one := policy.Change{Pattern: c.Pattern, Set: policy.Policy{name: c.Set[name]}}
		if err := pc.checkMembers(one); err != nil {
			problems = append(problems, api.Problem{Key: api.PolicyKey(c.Pattern, name), Text: err.Error()})
		}
	}
	return problems
}

// try returns the rules as they would be after a change, or why this mesh would refuse it. It stores nothing.
func (pc *Changer) try(ctx context.Context, rules policy.Rules, c policy.Change) (policy.Rules, error) {
	if err := cmp.Or(ctx.Err(), c.Check()); err != nil {
		return nil, err
	}
	if givesUpHomes(c) && len(pc.homes.Down(c.Pattern)) > 0 {
		return nil, fmt.Errorf("%s: home=auto would give up a home that is down; only nsqmesh policy change does that", c.Pattern)
	}
	c, err := pc.resolveHome(ctx, rules, c, previewing)
	if err != nil {
		return nil, err
	}
	_, err = rules.Judge(c)
	return rules.With(c.Pattern, rules.Apply(c)), err
}
