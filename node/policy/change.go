package policy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

// Change is a user's change of the mesh's policy for a pattern.
type Change struct {
	Verb    Verb
	Pattern string
	Set     Policy
	Unset   []string // names of settings
}

// Verb says what a Change does with the settings that it does not name. It is the last part of the HTTP path.
type Verb string

const (
	Replace Verb = "set"    // removes them, except those that clients rely on (promise.go)
	Merge   Verb = "change" // leaves them
	Delete  Verb = "delete" // removes them all
)

// ParseChange reads the settings of a change from a JSON object. Numbers and booleans need no quotes, and null removes a setting.
func ParseChange(verb Verb, pattern string, body []byte) (Change, error) {
	c := Change{Verb: verb, Pattern: pattern, Set: Policy{}}
	if verb == Delete {
		return c, nil
	}
	var values map[string]any
	in := json.NewDecoder(bytes.NewReader(body))
	in.UseNumber()
	if err := in.Decode(&values); err != nil {
		return c, fmt.Errorf("%w: the body must be a JSON object of settings", ErrInvalid)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if values[name] == nil {
			c.Unset = append(c.Unset, name)
		} else {
			c.Set[name] = fmt.Sprint(values[name])
		}
	}
	return c.Normal(), nil
}

// Normal returns the change with its names and values as Policy.Normal returns them.
func (c Change) Normal() Change {
	c.Set, c.Unset = c.Set.Normal(), slices.Clone(c.Unset)
	for i, name := range c.Unset {
		c.Unset[i] = typed.Name(name)
	}
	return c
}

// Body encodes the change for an HTTP request: a JSON object of settings, with null for those to remove.
func (c Change) Body() []byte {
	if c.Verb == Delete {
		return nil
	}
	values := map[string]any{}
	for _, name := range c.Unset {
		values[name] = nil
	}
	for name, value := range c.Set {
		values[name] = value
	}
	b, _ := json.Marshal(values) // strings cannot fail
	return b
}

// Check returns an error if the change is not valid, whatever the other policies are.
func (c Change) Check() error {
	switch {
	case c.Verb != Replace && c.Verb != Merge && c.Verb != Delete:
		return fmt.Errorf("%w: a change must be set, change or delete", ErrInvalid)
	case c.Verb == Delete, len(c.Set) == 0 && len(c.Unset) > 0: // it sets nothing
	default:
		if err := Check(c.Pattern, c.Set); err != nil {
			return err
		}
	}
	for _, name := range c.Unset {
		if _, err := findSetting(name); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrInvalid, c.Pattern, err)
		}
	}
	return nil
}

// Apply returns the policy after the change, which may be empty. Even Replace keeps the settings that clients rely on,
// such as durability and key, unless it names them. Rules.Apply also considers the other policies.
func (c Change) Apply(before Policy) Policy {
	after := Policy{}
	switch c.Verb {
	case Delete:
		return after
	case Replace:
		for _, s := range settings {
			if value, sets := before[s.Name]; sets && s.marks&kept != 0 {
				after[s.Name] = value
			}
		}
	case Merge:
		maps.Copy(after, before)
	}
	for _, name := range c.Unset {
		delete(after, name)
	}
	maps.Copy(after, c.Set)
	return after
}

// MayLoseUnder reports whether a change from l to next can remove stored messages or make new ones less safe.
func (l Limits) MayLoseUnder(next Limits) bool {
	return next.Safety() < l.Safety() || l.RetainsMoreThan(next) || next.dropsMoreThan(l)
}

// dropsMoreThan reports whether l may drop unfinished messages that o does not.
func (l Limits) dropsMoreThan(o Limits) bool {
	return l.ExpiresSoonerThan(o) || l.TrimsMoreThan(o) || l.GivesUpSoonerThan(o) || l.FiltersOtherThan(o) || l.DeletesSoonerThan(o)
}

// isTighter reports whether the limit a is lower than b. 0 is no limit.
func isTighter[N ~int64 | ~uint16](a, b N) bool { return a > 0 && (b == 0 || a < b) }

// RetainsMoreThan reports whether l keeps finished messages that o does not.
func (l Limits) RetainsMoreThan(o Limits) bool {
	return l.Retains() && (!o.Retains() || isTighter(o.Retain, l.Retain) || isTighter(o.RetainBytes, l.RetainBytes))
}

// ExpiresSoonerThan reports whether l drops messages for their age that o does not.
func (l Limits) ExpiresSoonerThan(o Limits) bool { return isTighter(l.MessageTTL, o.MessageTTL) }

// TrimsMoreThan reports whether l drops messages for max-depth that o does not.
func (l Limits) TrimsMoreThan(o Limits) bool {
	return l.DropOldest && l.MaxDepth > 0 && (!o.DropOldest || isTighter(l.MaxDepth, o.MaxDepth))
}

// GivesUpSoonerThan reports whether l drops messages for max-attempts that o does not.
func (l Limits) GivesUpSoonerThan(o Limits) bool {
	return l.MaxAttempts > 0 && l.DeadLetter == "" && (o.DeadLetter != "" || isTighter(l.MaxAttempts, o.MaxAttempts))
}

// FiltersOtherThan reports whether l may drop messages by its filter that o does not.
func (l Limits) FiltersOtherThan(o Limits) bool { return !l.Filter.IsZero() && l.Filter != o.Filter }

// DeletesSoonerThan reports whether l deletes idle channels that o does not.
func (l Limits) DeletesSoonerThan(o Limits) bool {
	return isTighter(l.ChannelIdleDelete, o.ChannelIdleDelete)
}

// Of returns the mesh's policy for a pattern, or nil.
func (r Rules) Of(pattern string) Policy {
	if i := slices.IndexFunc(r, func(one Rule) bool { return one.Pattern == pattern && one.Source == Mesh }); i >= 0 {
		return r[i].Policy
	}
	return nil
}

// With returns the rules with another policy of the mesh for a pattern, or without one if p is empty.
func (r Rules) With(pattern string, p Policy) Rules {
	return r.WithAll(map[string]Policy{pattern: p})
}

// OfMesh returns the policies of the mesh by pattern.
func (r Rules) OfMesh() map[string]Policy {
	all := map[string]Policy{}
	for _, rule := range r {
		if rule.Source == Mesh {
			all[rule.Pattern] = rule.Policy
		}
	}
	return all
}

// WithAll is like With for several patterns.
func (r Rules) WithAll(policies map[string]Policy) Rules {
	all := slices.DeleteFunc(slices.Clone(r), func(one Rule) bool {
		_, named := policies[one.Pattern]
		return named && one.Source == Mesh
	})
	for pattern, p := range policies {
		if len(p) > 0 {
			all = append(all, Rule{pattern, p, Mesh})
		}
	}
	return NewRules(all)
}

// Judge returns an error if a change cannot work together with the rules. Otherwise it returns notes on what a user may not expect. Faults
// that the rules have already do not count, so that they can be mended one at a time.
func (r Rules) Judge(c Change) (notes []string, err error) {
	own := r.Apply(c)
	after := r.With(c.Pattern, own)
	refuse := func(format string, args ...any) ([]string, error) {
		return nil, fmt.Errorf("%w: %s: %s", ErrInvalid, c.Pattern, fmt.Sprintf(format, args...))
	}
	topics, _ := SplitPattern(c.Pattern)
	switch {
	case len(own.Encode()) > maxSize:
		return refuse("it would be too long")
	case c.Set[DeadLetter] == topics:
		return refuse("a topic cannot be its own dead-letter topic")
	case names.Ephemeral(c.Pattern) && NewRules([]Rule{{Pattern: c.Pattern, Policy: c.Set}}).For(c.Pattern).Durable():
		return refuse("an ephemeral topic keeps nothing on disk, so it cannot be durable, replicated, retained or have keys")
	}
	if cycle := after.newCycle(r, c.Pattern); cycle != "" {
		return refuse("dead letters would go round forever (%s): set max-attempts=0 for one of these topics", cycle)
	}
	wrong := r.wrongHomes()
	for _, home := range after.wrongHomes() {
		if !slices.Contains(wrong, home) {
			return refuse("%s", home)
		}
	}
	now, next := r.For(topics), after.For(topics)
	// A home that comes from another pattern counts only if this change sets relay.
	if next.NoRelay && (own.needsHome() || own.asksForHome() || next.Homed() && c.Set["relay"] != "") {
		return refuse("relay=false cannot go with key, dedupe or home: only consumers on one node would get messages")
	}
	return slices.Concat(after.notes(c, own), after.letterNotes(c), homeNotes(now, next), sizeNotes(now, next)), nil
}

// sizeNotes warns the user if adding replicas may push a topic over retain-bytes.
func sizeNotes(now, next Limits) []string {
	if now.Retains() && next.RetainBytes > 0 && next.Replicas > max(now.Replicas, 1) && !now.Homed() {
		return []string{"the new replicas count for retain-bytes too, so the oldest retained messages may be removed: raise it with replicas"}
	}
	return nil
}

// noEffectNotes warns of the settings in own that depend on another setting, which the resulting limits l lack.
func noEffectNotes(own Policy, l Limits) (all []string) {
	for _, d := range []struct {
		unmet           bool
		setting, needed string
	}{
		{l.DeadLetter != "" && l.MaxAttempts == 0, DeadLetter, maxAttempts},
		{l.Key.IsZero(), keyInFlight, Key},
		{l.Dedupe.IsZero(), dedupeWindow, Dedupe},
		{l.Dedupe.IsZero(), dedupeMaxIDs, Dedupe},
		{l.RequireFields && l.Key.IsZero() && l.Dedupe.IsZero(), RequireFields, "key or dedupe"},
		{l.DropOldest && l.MaxDepth == 0, whenFull, maxDepth},
		{l.NewChannelFrom != "" && l.NewChannelFrom != "end" && !l.Retains(), "new-channel-from", "retain or retain-bytes"},
	} {
		if d.unmet && own[d.setting] != "" {
			all = append(all, fmt.Sprintf("%s has no effect on topics without %s", d.setting, d.needed))
		}
	}
	return all
}

// notes returns warnings for the user about a change. r holds the rules after it, and own the pattern's new policy.
func (r Rules) notes(c Change, own Policy) (all []string) {
	if c.Verb == Replace {
		carriedOver := maps.Clone(own) // Replace keeps the settings that clients rely on
		for name := range c.Set {
			delete(carriedOver, name)
		}
		if len(carriedOver) > 0 {
			all = append(all, fmt.Sprintf("kept %v; nsqmesh policy unset removes such settings", carriedOver))
		}
	}
	l := r.ForPattern(c.Pattern)
	all = append(all, noEffectNotes(own, l)...)
	if n, err := strconv.Atoi(c.Set[retainBytes]); err == nil && n > 0 && n < 1e6 {
		all = append(all, fmt.Sprintf("%s=%d has no unit, so it means bytes; write %[2]dMB or %[2]dGB for more", retainBytes, n))
	}
	if l.MaxAttempts > 0 && l.DeadLetter == "" && c.Set[maxAttempts] != "" {
		all = append(all, fmt.Sprintf("without a %s, a message is dropped after its last attempt", DeadLetter))
	}
	if !l.Filter.IsZero() && c.Set[filter] != "" {
		all = append(all, fmt.Sprintf("the filter drops the other messages without a delivery, but lets bodies without %v pass", l.Filter.field))
	}
	if l.ChannelIdleDelete > 0 && c.Set[ChannelIdleDelete] != "" {
		all = append(all, fmt.Sprintf("a channel loses all its messages if its consumers are away for %s", typed.FormatDuration(l.ChannelIdleDelete)))
	}
	if l.MaxDefer > LongestDefer && c.Set["max-defer"] != "" {
		all = append(all, "max-defer allows no more than "+typed.FormatDuration(LongestDefer))
	}
	if l.MaxDefer > 0 && l.RetryDelay.Longest > l.MaxDefer && c.Set[retryDelay]+c.Set["max-defer"] != "" {
		all = append(all, fmt.Sprintf("max-defer shortens %s to %s", retryDelay, typed.FormatDuration(l.MaxDefer)))
	}
	if to := l.DeadLetter; to != "" && r.For(to).Safety() > r.withoutInherited(to, "").limits().Safety() {
		all = append(all, fmt.Sprintf("%s gets %v, so that dead letters are as safe as their messages were", to, r.For(to).Safety()))
	}
	return all
}
