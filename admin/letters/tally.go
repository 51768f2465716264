// Package letters counts dead letters by their error, finds the newest, and sends chosen ones back or drops them. The
// commands and the web UI share it.
//
// It works on the results of a search, and names letters to the nodes only by id. A node that did not know a filter
// would ignore it, and take all letters.
//
// This package is a part of the program and may change.
package letters

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// maxGroups bounds a Tally to about ten megabytes.
const maxGroups = 10_000

// Tally counts letters by group. When it is full it forgets the smaller half of its groups, so that a frequent error is
// found even after many rare ones. The zero value is ready for use.
type Tally struct {
	groups       map[string]*Group // by pattern
	letters      int64
	hasForgotten bool
}

// Add counts a letter.
func (t *Tally) Add(m *api.FoundMessage) {
	pattern := patternOf(m)
	g := t.groups[pattern]
	if g == nil {
		t.makeRoom()
		g = &Group{In: m.Topic, First: m.Timestamp, Last: m.Timestamp, Key: GroupKey(m), pattern: pattern}
		if l := m.Letter; l != nil {
			g.Topic, g.Channel, g.Error = l.Topic, l.Channel, l.Error
		}
		t.groups[pattern] = g
	}
	t.letters++
	g.add(1, m.Timestamp, m.Timestamp)
}

func (t *Tally) makeRoom() {
	switch len(t.groups) {
	case 0:
		t.groups = map[string]*Group{}
	case maxGroups:
		for _, g := range slices.SortedFunc(maps.Values(t.groups), largestFirst)[maxGroups/2:] {
			delete(t.groups, g.pattern)
		}
		t.hasForgotten = true
	}
}

func largestFirst(a, b *Group) int {
	return cmp.Or(cmp.Compare(b.Letters, a.Letters), b.Last.Compare(a.Last), cmp.Compare(a.Key, b.Key))
}

// Counts is the result of a Tally.
type Counts struct {
	// Groups has the largest first.
	Groups []Group `json:"errors"`

	// Letters counts all letters, and Other those that are in none of Groups.
	Letters int64 `json:"letters"`
	Other   int64 `json:"other"`

	// Approximate is set if some letters of the listed groups may be counted under Other.
	Approximate bool `json:"approximate"`
}

// Largest returns up to n groups.
func (t *Tally) Largest(n int) Counts {
	c := Counts{Groups: []Group{}, Letters: t.letters, Other: t.letters, Approximate: t.hasForgotten}
	groups := mergeCut(slices.Collect(maps.Values(t.groups)))
	slices.SortFunc(groups, largestFirst)
	for _, g := range groups[:min(n, len(groups))] {
		c.Groups = append(c.Groups, *g)
		c.Other -= g.Letters
	}
	return c
}

// Omission says what the groups leave out. It is empty if they have all letters.
func (c Counts) Omission() string {
	if c.Other == 0 {
		return ""
	}
	text := "the list is incomplete: it leaves out " + admin.Plural(c.Other, "letter") + " with rarer errors"
	if c.Approximate {
		text += ", and its counts may be too low"
	}
	return text
}
