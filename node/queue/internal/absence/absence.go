// Package absence notices when no recent body of a topic has a field that its policy names.
//
// A misspelt field turns its setting off without an error: each publish succeeds, and nothing is
// replaced. It is no mistake if only some bodies lack the field.
package absence

import (
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const (
	// minAbsences is how many bodies must lack a field before that is reported. Fewer may be
	// somebody's test; more would hide the mistake on a quiet topic.
	minAbsences = 3

	// recheckFields is how long no body is searched for a field after one has had it. A shorter time
	// costs publishers more parsing. It must stay well below the period of Missing.
	recheckFields = time.Minute
)

// fieldSettings names the results of fieldsOf.
var fieldSettings = [...]string{policy.Key, policy.Dedupe, policy.ReplaceSetting, policy.UniqueSetting}

func fieldsOf(p *policy.Limits) [len(fieldSettings)]*field.Field {
	return [...]*field.Field{&p.Key, &p.Dedupe, &p.Replace, &p.Unique}
}

// Tracker has an entry for each of fieldSettings. Concurrent publishers may overwrite each other's,
// which the next batch corrects.
type Tracker [len(fieldSettings)]atomic.Pointer[sighting]

// sighting says when the bodies of clients last had a field. It is replaced, never changed.
type sighting struct {
	// field is the field that was searched for, so that a change of the policy starts a new record.
	field field.Field

	// found is when a batch last had the field, and missed when one has last lacked it since. Each
	// may be zero.
	found, missed time.Time

	// count is the number of bodies that have lacked it since it was found.
	count int
}

// Inspect looks for the fields of a policy in a client's batch.
func (all *Tracker) Inspect(p *policy.Limits, batch []message.Message) {
	for i, f := range fieldsOf(p) {
		if f.IsZero() {
			continue
		}
		last := all[i].Load()
		if last == nil || last.field != *f {
			last = &sighting{field: *f}
		} else if time.Since(last.found) < recheckFields {
			continue
		}
		if anyHas(batch, p, fieldSettings[i], *f) {
			all[i].Store(&sighting{field: *f, found: time.Now()})
		} else {
			all[i].Store(&sighting{field: *f, found: last.found, missed: time.Now(), count: last.count + len(batch)})
		}
	}
}

// anyHas reports whether some body has a value that the setting can use.
func anyHas(batch []message.Message, p *policy.Limits, setting string, f field.Field) bool {
	needed := field.Zero
	if setting == policy.ReplaceSetting || setting == policy.UniqueSetting { // both ignore an id of 0
		needed = field.Set
	}
	for i := range batch {
		if _, presence := f.JobID(batch[i].Body, p.RequireFields); presence >= needed {
			return true
		}
	}
	return false
}

// Missing returns the fields of a policy that all bodies of the last period have lacked,
// by their settings, or nil.
func (all *Tracker) Missing(p *policy.Limits, period time.Duration) (missing map[string]string) {
	for i, f := range fieldsOf(p) {
		a := all[i].Load()
		if a == nil || a.field != *f || a.count < minAbsences {
			continue
		}
		if time.Since(a.missed) < period && time.Since(a.found) >= period {
			if missing == nil {
				missing = map[string]string{}
			}
			missing[fieldSettings[i]] = f.String()
		}
	}
	return missing
}
