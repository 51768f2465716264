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
	// Outcome says how the delivery has ended. Before that, it is a verdict, Reclaimed, CutOff or zero.
	Outcome Outcome `json:"-"`

	// ID is the id that the worker saw, which may be an alias.
	ID message.ID `json:"id"`

	// Worker names the worker's connection.
	Worker string `json:"worker"`

	// Error is the handler's error. Most client libraries send none.
	Error string `json:"error,omitempty"`
}

// Cleaned returns f with texts that are within their limits, print as one line, and share no memory
// with those of f.
func (f Failure) Cleaned() Failure {
	f.Worker, f.Error = strings.Clone(plaintext.Brief(f.Worker, MaxWorker)), strings.Clone(plaintext.Brief(f.Error, MaxError))
	return f
}

// latestKept is the number of different failures that RecentFailures holds. Each failure searches
// them all, so more cost time; fewer hide rare errors.
const latestKept = 10

// RecentFailures holds the latest different failures of a channel, the newest first. Repetitions are
// counted, so that a frequent error does not push out a rare one.
type RecentFailures []Repeated

// Repeated is a failure that one worker has had once or more. Its ID and Error are those of the last time.
type Repeated struct {
	Failure
	Count int64

	// At is when it last happened, in Unix nanoseconds, and Attempt which attempt that was.
	At      int64
	Attempt uint16

	// kind is Error without its ids, so that the same error about different jobs counts as one.
	kind string
}

// Add records the failure of an attempt.
func (l *RecentFailures) Add(f Failure, attempt uint16, now int64) {
	r := Repeated{Failure: f, Count: 1, At: now, Attempt: attempt, kind: plaintext.WithoutIDs(f.Error)}
	i := slices.IndexFunc(*l, func(old Repeated) bool { return old.Worker == f.Worker && r.isLike(old) })
	if i >= 0 {
		r.Count += (*l)[i].Count
		*l = slices.Delete(*l, i, i+1)
	}
	if *l = slices.Insert(*l, 0, r); len(*l) > latestKept {
		i = l.mostRedundant()
		*l = slices.Delete(*l, i, i+1)
	}
}

func (r *Repeated) isLike(other Repeated) bool {
	return r.Outcome == other.Outcome && r.kind == other.kind
}

// mostRedundant returns the index of the oldest failure that another worker has had since, or else
// of the oldest.
func (l RecentFailures) mostRedundant() int {
	for i := len(l) - 1; i > 0; i-- {
		if slices.ContainsFunc(l[:i], l[i].isLike) {
			return i
		}
	}
	return len(l) - 1
}
