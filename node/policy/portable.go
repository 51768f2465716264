package policy

import (
	"fmt"
	"maps"
	"slices"
)

// Two settings describe the present state of one mesh, and not what it should be: the name of a restore, and the node or journal in home.
// A file has neither, and applying it leaves both alone.

// CheckPortable refuses settings that belong to one particular mesh, and so cannot be in a file for nsqmesh apply.
func CheckPortable(pattern, name, value string) error {
	switch {
	case name == Restoring:
		return fmt.Errorf("%w: %s: only a restore sets %s", ErrInvalid, pattern, name)
	case name == HomeSetting && value != AutoHome && value != NoHome:
		return fmt.Errorf("%w: %s: home must be auto or off in a file; name a node with nsqmesh policy change", ErrInvalid, pattern)
	}
	return nil
}

// Portable returns the rules for export, without what holds only in this mesh: a running restore, and the ids of homes.
// Such a home becomes home=auto, unless another setting or a wider pattern asks for a home anyway.
func (r Rules) Portable() Rules {
	all := slices.Clone(r)
	for i, rule := range r {
		if rule.Source != Mesh {
			continue
		}
		p := maps.Clone(rule.Policy)
		all[i].Policy = p
		delete(p, Restoring)
		if !p.setsHome() {
			continue
		}
		delete(p, HomeSetting)
		if !all.ForPattern(rule.Pattern).Homed() {
			p[HomeSetting] = AutoHome
		}
	}
	return slices.DeleteFunc(all, func(one Rule) bool { return len(one.Policy) == 0 })
}

// setsHome reports whether a policy has the setting home, other than home=off.
func (p Policy) setsHome() bool { return p[HomeSetting] != "" && p[HomeSetting] != NoHome }

// Goal returns the portable rules after a file with the wanted policies is applied. prune removes what the file lacks.
func (r Rules) Goal(wanted map[string]Policy, prune bool) Rules {
	now := r.Portable()
	next := now.OfMesh()
	if prune {
		for pattern := range next {
			next[pattern] = nil
		}
	}
	for pattern, p := range wanted {
		next[pattern] = Change{Verb: Merge, Set: p}.Apply(next[pattern])
	}
	return now.WithAll(next).Portable()
}

// ChangesTo returns a change for each pattern whose policy differs from that of a Goal, the most general first.
func (r Rules) ChangesTo(goal Rules) (all []Change) {
	now, next := r.OfMesh(), goal.OfMesh()
	patterns := maps.Clone(now)
	maps.Copy(patterns, next)
	for _, pattern := range slices.SortedFunc(maps.Keys(patterns), comparePatterns) {
		if c := changeTo(goal, pattern, now[pattern], next[pattern]); len(c.Set)+len(c.Unset) > 0 {
			all = append(all, c)
		}
	}
	return all
}

// changeTo returns the change of a pattern's policy to its next in goal. An exported goal names neither a running restore
// nor a particular home, so the change leaves restoring alone, and home too while one is needed.
func changeTo(goal Rules, pattern string, now, next Policy) Change {
	keepsHome := now.setsHome() && goal.ForPattern(pattern).Homed()
	stays := func(name string) bool { return name == Restoring || (name == HomeSetting && keepsHome) }
	c := Change{Verb: Merge, Pattern: pattern, Set: Policy{}}
	for name, value := range next {
		if old, has := now[name]; (!has || old != value) && !stays(name) {
			c.Set[name] = value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(now)) {
		if _, wanted := next[name]; !wanted && !stays(name) {
			c.Unset = append(c.Unset, name)
		}
	}
	// A change that removes the last setting that needs a home also removes the home, unless it sets one.
	if next.setsHome() && now.needsHome() && !next.needsHome() {
		c.Set[HomeSetting] = AutoHome
	}
	return c
}
