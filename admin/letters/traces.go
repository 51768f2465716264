package letters

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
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
	wanted := stemOf(g.Error)
	found := t.where(func(s stem) bool { return s.equals(wanted) || s.continues(wanted) || wanted.continues(s) })
	if len(found) == 0 && wanted.thrownAt != "" { // a node keeps one trace for stacks that differ only in how the handler was called
		return t.where(func(s stem) bool { return s.thrownAt == wanted.thrownAt })
	}
	return found
}

func (t *Traces) where(matches func(stem) bool) []api.Trace {
	found := []api.Trace{}
	for i, s := range t.stems {
		if matches(s) {
			found = append(found, t.all[i])
		}
	}
	return found
}

// stem is an error without its ids.
type stem struct {
	words string
	isCut bool

	// thrownAt is set for a stack of Node.js. It is the text before the frames, and the innermost of those.
	thrownAt string
}

func stemOf(text string) stem {
	s := stem{words: withoutIDs(text), isCut: errtext.IsCutError(text)}
	if message, frames, isStack := strings.Cut(text, beforeFrame); isStack {
		innermost, _, _ := strings.Cut(frames, beforeFrame)
		s.thrownAt = withoutIDs(message) + beforeFrame + innermost
	}
	if end := strings.LastIndexByte(s.words, ' '); s.isCut && len(s.words)-end < longestFragment {
		s.words = s.words[:end+1] // the last word may be an id that has lost its digits
	}
	return s
}

// beforeFrame begins a frame of Node.js in a short error, whose line breaks are escaped.
const beforeFrame = `\n    at `

// longestFragment exceeds the letters with which an id begins.
const longestFragment = 32

func (s stem) equals(other stem) bool { return s.words == other.words && s.isCut == other.isCut }

// continues reports whether two errors may be the same one, which longer ids have cut sooner.
func (s stem) continues(shorter stem) bool {
	return s.isCut && shorter.isCut && strings.HasPrefix(s.words, shorter.words)
}
