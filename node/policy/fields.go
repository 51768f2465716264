package policy

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
)

// Names of the settings that go with key and dedupe.
const (
	RequireFields = "require-fields"
	dedupeMaxIDs  = "dedupe-max-ids"
)

const (
	// defaultMaxIDs is enough for five minutes at 130,000 messages a second.
	defaultMaxIDs = 40_000_000

	mostMaxIDs = 1_000_000_000
)

// MaxIDs returns how many ids dedupe remembers for a topic. Beyond that it forgets ids before DedupeWindow is over.
func (l Limits) MaxIDs() int64 { return cmp.Or(l.DedupeMaxIDs, defaultMaxIDs) }

func setDedupeMaxIDs(l *Limits, text string) (string, error) {
	n, err := typed.Count(text)
	if err != nil || n < 1 || n > mostMaxIDs {
		return "", fmt.Errorf("must be a number from 1 to %d", mostMaxIDs)
	}
	l.DedupeMaxIDs = n
	return strconv.FormatInt(n, 10), nil
}

// MissingField returns the field of key, dedupe, replace or unique that a body lacks, if there is one.
func (l *Limits) MissingField(body string) (f field.Field, missing bool) {
	for _, f := range [...]field.Field{l.Key, l.Dedupe, l.Replace, l.Unique} {
		if f.IsZero() {
			continue
		}
		if _, presence := f.Value(body); !presence.Given() {
			return f, true
		}
	}
	return field.Field{}, false
}
