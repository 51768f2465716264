package letters

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/plaintext"
)

// Traces finds the traces of a group among those of its channel. Only the short error connects the two,
// because no letter refers to a trace.
type Traces struct {
	all []api.Trace

	// stems has the stem of each one's error.
	stems []stem
}

// NewTraces prepares the traces of one channel.
func NewTraces(all []api.Trace) *Traces {
	t := &Traces{all: all}
	for i := range all {
		t.stems = append(t.stems, stemOf(all[i].Error))
	}
	return t
}

// Of returns the traces that have a group's error, in their order. It is never nil.
func (t *Traces) Of(g *Group) []api.Trace {
	found, wanted := []api.Trace{}, stemOf(g.Error)
	for i, s := range t.stems {
		if s == wanted || s.continues(wanted) || wanted.continues(s) {
			found = append(found, t.all[i])
		}
	}
	return found
}

// stem is an error without its ids.
type stem struct {
	words string
	isCut bool
}

func stemOf(text string) stem {
	s := stem{withoutIDs(text), plaintext.IsCutError(text)}
	if end := strings.LastIndexByte(s.words, ' '); s.isCut && len(s.words)-end < longestFragment {
		s.words = s.words[:end+1] // the last word may be an id that has lost its digits
	}
	return s
}

// longestFragment exceeds the letters with which an id begins.
const longestFragment = 32

// continues reports whether two errors may be the same one, which longer ids have cut sooner.
func (s stem) continues(shorter stem) bool {
	return s.isCut && shorter.isCut && strings.HasPrefix(s.words, shorter.words)
}
