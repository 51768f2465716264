package delivery

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/plaintext"
)

// The limits of a Failure's texts, in bytes.
const (
	MaxWorker = 160
	MaxError  = 256
)

// Failure says who failed a delivery, and why. It travels between nodes.
type Failure struct {
	Outcome Outcome    `json:"-"`               // Requeued or TimedOut, once the delivery has ended
	ID      message.ID `json:"id"`              // as the worker saw it, which may be an alias
	Worker  string     `json:"worker"`          // names its connection
	Error   string     `json:"error,omitempty"` // empty for most libraries
}

// Cleaned returns f with texts that are within their limits, print as one line, and share no memory with those of f.
func (f Failure) Cleaned() Failure {
	f.Worker, f.Error = strings.Clone(plaintext.Brief(f.Worker, MaxWorker)), strings.Clone(plaintext.Brief(f.Error, MaxError))
	return f
}

// latestKept is the number of different failures that Latest holds.
const latestKept = 10

// Latest holds the latest different failures of a channel, the newest first. Repetitions are counted, so that a frequent error does not
// push out a rare one.
type Latest []Repeated

// Repeated is a failure that one worker has had once or more. Its ID is that of the last time.
type Repeated struct {
	Failure
	Count   int64
	At      int64 // the last time, in Unix nanoseconds
	Attempt uint16
}

// Add records the failure of an attempt.
func (l *Latest) Add(f Failure, attempt uint16, now int64) {
	r := Repeated{Failure: f, Count: 1, At: now, Attempt: attempt}
	i := slices.IndexFunc(*l, func(old Repeated) bool {
		return old.Outcome == f.Outcome && old.Worker == f.Worker && old.Error == f.Error
	})
	switch {
	case i >= 0:
		r.Count += (*l)[i].Count
	case len(*l) < latestKept:
		i, *l = len(*l), append(*l, r)
	default:
		i = latestKept - 1
	}
	copy((*l)[1:], (*l)[:i])
	(*l)[0] = r
}
