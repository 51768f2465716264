// Package fieldcheck tries the fields of a new policy on stored messages. A wrong field is a likely mistake that nothing else would show in
// time: a misspelt key puts all messages in one line, and an id that is not unique loses messages.
//
// Each node takes a Sample, and one node judges them together, because two publishers that use the same ids rarely use the same node.
package fieldcheck

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/dedupe"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Sample says what the fields of a policy find in some messages of a topic. It has no part of a body.
type Sample struct {
	// Tried counts all messages of the sample.
	Tried int `json:"tried"`

	// Refused counts those that require-fields would refuse. They count nowhere below.
	Refused int `json:"refused"`

	// WithoutKey counts those that lack the field of key.
	WithoutKey int `json:"without_key"`

	// WithoutID counts those that lack the field of dedupe, and ZeroID those in which it is 0 or false.
	WithoutID int `json:"without_id"`
	ZeroID    int `json:"zero_id"`

	// Keys holds the checksums of up to two different keys, which shows whether all messages share one.
	Keys []uint32 `json:"keys"`

	// IDs has an element for each other message with an id for dedupe.
	IDs []Use `json:"ids"`

	// Irreplaceable counts the messages that have no usable value in the field of replace or unique.
	Irreplaceable int `json:"irreplaceable,omitempty"`

	// ReplaceIDs is like Keys, for the field of replace or unique.
	ReplaceIDs []uint32 `json:"replace_ids,omitempty"`
}

// Use describes a message with an id for dedupe, by hashes of its id and its body.
type Use struct {
	ID   uint64 `json:"id"`
	Body uint32 `json:"body"`

	// Age is the time since the publish, in nanoseconds.
	Age int64 `json:"age"`
}

// NeedsSample reports whether a policy change should be tested on stored messages: it sets a new key, dedupe, replace or unique field, or
// turns on require-fields.
func NeedsSample(now, next policy.Limits) bool {
	newKey := next.Key != now.Key && !next.Key.IsZero()
	newDedupe := next.Dedupe != now.Dedupe && !next.Dedupe.IsZero()
	newReplace := next.Replace != now.Replace && !next.Replace.IsZero()
	newUnique := next.Unique != now.Unique && !next.Unique.IsZero()
	return newKey || newDedupe || newReplace || newUnique || (next.RequireFields && !now.RequireFields)
}

// Try applies the policy's fields to a message and counts the result. now is by the clock that set m.Timestamp.
func (s *Sample) Try(p *policy.Limits, m *message.Message, now int64) {
	s.Tried++
	if _, missing := p.MissingField(m.Body); missing && p.RequireFields {
		s.Refused++
		return
	}
	if key, presence := p.Key.Value(m.Body); presence.Given() {
		s.Keys = withSums(s.Keys, crc32.ChecksumIEEE([]byte(key)))
	} else if !p.Key.IsZero() {
		s.WithoutKey++
	}
	if id, presence := p.JobField().JobID(m.Body, p.RequireFields); presence == field.Set {
		s.ReplaceIDs = withSums(s.ReplaceIDs, crc32.ChecksumIEEE([]byte(id)))
	} else if !p.JobField().IsZero() {
		s.Irreplaceable++
	}
	switch _, presence := p.Dedupe.Value(m.Body); {
	case p.Dedupe.IsZero():
	case !presence.Given():
		s.WithoutID++
	case presence == field.Zero:
		s.ZeroID++
	default:
		d := dedupe.DigestOf(p.Dedupe, m.Body)
		s.IDs = append(s.IDs, Use{binary.BigEndian.Uint64(d.ID[:]), d.Body, now - m.Timestamp})
	}
}

// withSums adds checksums of values to a list. Two different ones are enough to show that not all messages share a value.
func withSums(list []uint32, sums ...uint32) []uint32 {
	for _, sum := range sums {
		if len(list) < 2 && !slices.Contains(list, sum) {
			list = append(list, sum)
		}
	}
	return list
}

// Add adds the sample of another node.
func (s *Sample) Add(other Sample) {
	s.Tried += other.Tried
	s.Refused += other.Refused
	s.WithoutKey += other.WithoutKey
	s.WithoutID += other.WithoutID
	s.ZeroID += other.ZeroID
	s.IDs = append(s.IDs, other.IDs...)
	s.Irreplaceable += other.Irreplaceable
	s.Keys = withSums(s.Keys, other.Keys...)
	s.ReplaceIDs = withSums(s.ReplaceIDs, other.ReplaceIDs...)
}

// suspiciousCount is how many messages must share a key, or the id 0, before that looks like a mistake.
const suspiciousCount = 10

// Warnings returns a sentence for each result that the author of the policy probably does not want.
func (s *Sample) Warnings(p policy.Limits) (all []string) {
	warn := func(count, least int, format string, args ...any) {
		if count >= least {
			all = append(all, fmt.Sprintf("%d of %d stored messages that were tried %s", count, s.Tried, fmt.Sprintf(format, args...)))
		}
	}
	warn(s.Refused, 1, "lack the field of key, dedupe, replace or unique, so %s will refuse new ones like them", policy.RequireFields)
	warn(s.WithoutKey, 1, "have no value for key=%v, so they share one key", p.Key)
	if len(s.Keys) == 1 && p.Key.String() != "topic" {
		warn(s.Tried-s.Refused-s.WithoutKey, suspiciousCount, "have the same value for key=%v, so they wait for each other", p.Key)
	}
	warn(s.WithoutID, 1, "have no value for dedupe=%v, so their repeats will be stored", p.Dedupe)
	warn(s.ZeroID, suspiciousCount, "have 0 or false for dedupe=%v, which looks unset, so only repeats of their whole bodies are left out", p.Dedupe)
	warn(s.countIDCollisions(int64(p.DedupeWindow)), 1,
		"have the id of a different message, so dedupe=%v will leave out new ones like them; an id may be several fields, as in /source,/id", p.Dedupe)
	withoutJob, oneJob := "replace=%v, so they cannot be rescheduled", "replace=%v, so one publish will replace them all"
	if !p.Unique.IsZero() {
		withoutJob, oneJob = "unique=%v, so new ones like them are never left out", "unique=%v, so new ones like them will be left out"
	}
	warn(s.Irreplaceable, 1, "have no value, or 0, for "+withoutJob, p.JobField())
	if len(s.ReplaceIDs) == 1 {
		warn(s.Tried-s.Refused-s.Irreplaceable, suspiciousCount, "have the same value for "+oneJob, p.JobField())
	}
	return all
}

// countIDCollisions counts the messages that dedupe would have left out in favour of a different one.
func (s *Sample) countIDCollisions(window int64) (n int) {
	slices.SortFunc(s.IDs, func(a, b Use) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(b.Age, a.Age)) })
	var stored Use
	for _, use := range s.IDs {
		switch {
		case use.ID != stored.ID || stored.Age-use.Age >= window:
			stored = use
		case use.Body != stored.Body:
			n++
		}
	}
	return n
}
