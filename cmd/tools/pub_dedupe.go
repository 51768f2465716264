package tools

import (
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// leftOut counts the messages of a tool that dedupe has left out.
type leftOut struct {
	all, otherBodies atomic.Int64
	first            func() // called for the first one; may be nil
}

func (l *leftOut) add(d client.Duplicate) {
	if d.OtherBody {
		l.otherBodies.Add(1)
	}
	n := l.all.Add(1)
	if n == 1 && l.first != nil {
		l.first()
	}
}

func describeLeftOut(all, otherBodies int64) string {
	text := "left out " + cli.Plural(all, "duplicate")
	if otherBodies > 0 {
		text += " (" + cli.Grouped(otherBodies) + " with the id of a different body)"
	}
	return text
}
