// Package letters counts dead letters by their error, and sends chosen ones back or drops them. The commands and the
// web UI share it.
//
// It works on the results of a search, and names letters to the nodes only by id. A node that did not know a filter
// would ignore it, and take all letters.
//
// This package is a part of the program and may change.
package letters

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/plaintext"
)

// Group describes the letters of one dead-letter topic that have the same origin and error, ids aside.
type Group struct {
	// In names the dead-letter topic.
	In string `json:"dead_letter_topic"`

	// Topic and Channel name the origin. They are empty if it is unknown.
	Topic   string `json:"topic"`
	Channel string `json:"channel"`

	// Error is that of the first letter that was found. It is empty if unknown.
	Error string `json:"error"`

	Letters int64 `json:"letters"`

	// First and Last are when the oldest and the newest letter were given up.
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`

	// Key is the GroupKey of the letters.
	Key string `json:"-"`
}

// GroupKey identifies the group of a letter. It is a digest, because it appears in URLs and an error may quote a body.
func GroupKey(m *api.FoundMessage) string {
	l := cmp.Or(m.Letter, &api.Letter{})
	hasError := l.Error != "" // WithoutIDs leaves nothing of an error without words
	sum := sha256.Sum256(fmt.Appendln(nil, m.Topic, l.Topic, l.Channel, hasError, plaintext.WithoutIDs(l.Error)))
	return hex.EncodeToString(sum[:16])
}

// maxGroups bounds a Tally to a few megabytes.
const maxGroups = 10_000

// Tally counts letters by group. When it is full it forgets the smaller half of its groups, so that a frequent error is
// found even after many rare ones. The zero value is ready for use.
type Tally struct {
	groups       map[string]*Group
	letters      int64
	hasForgotten bool
}

// Add counts a letter.
func (t *Tally) Add(m *api.FoundMessage) {
	key := GroupKey(m)
	g := t.groups[key]
	if g == nil {
		t.makeRoom()
		g = &Group{In: m.Topic, First: m.Timestamp, Last: m.Timestamp, Key: key}
		if l := m.Letter; l != nil {
			g.Topic, g.Channel, g.Error = l.Topic, l.Channel, l.Error
		}
		t.groups[key] = g
	}
	t.letters++
	g.Letters++
	if m.Timestamp.Before(g.First) {
		g.First = m.Timestamp
	}
	if m.Timestamp.After(g.Last) {
		g.Last = m.Timestamp
	}
}

func (t *Tally) makeRoom() {
	switch len(t.groups) {
	case 0:
		t.groups = map[string]*Group{}
	case maxGroups:
		for _, g := range t.largestFirst()[maxGroups/2:] {
			delete(t.groups, g.Key)
		}
		t.hasForgotten = true
	}
}

func (t *Tally) largestFirst() []*Group {
	return slices.SortedFunc(maps.Values(t.groups), func(a, b *Group) int {
		return cmp.Or(cmp.Compare(b.Letters, a.Letters), b.Last.Compare(a.Last), cmp.Compare(a.Key, b.Key))
	})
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
	for _, g := range t.largestFirst()[:min(n, len(t.groups))] {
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
