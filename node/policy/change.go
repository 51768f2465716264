package policy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Change is a user's change of the mesh's policy for a pattern.
type Change struct {
	Verb    Verb
	Pattern string

	// Set holds the settings to add or change, and Unset names those to remove.
	Set   Policy
	Unset []string
}

// Verb says what a Change does with the settings that it does not name. It is the last part of the HTTP path.
type Verb string

const (
	// Replace removes the other settings, except those that clients rely on; see guarantees.go.
	Replace Verb = "set"

	// Merge leaves the other settings as they are.
	Merge Verb = "change"

	// Delete removes all settings.
	Delete Verb = "delete"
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

// replacesOtherThan reports whether a publish may remove messages under l that it leaves under o.
func (l Limits) replacesOtherThan(o Limits) bool {
	return !l.Replace.IsZero() && l.Replace != o.Replace
}

// skipsOtherThan reports whether unique may leave out publishes under l that it stores under o.
func (l Limits) skipsOtherThan(o Limits) bool { return !l.Unique.IsZero() && l.Unique != o.Unique }

// DeletesSoonerThan reports whether l deletes idle channels that o does not.
func (l Limits) DeletesSoonerThan(o Limits) bool {
	return isTighter(l.ChannelIdleDelete, o.ChannelIdleDelete)
}
