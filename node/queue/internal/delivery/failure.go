package delivery

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/errtext"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// The limits of a Failure's texts, in bytes.
const (
	MaxWorker = 160
	MaxError  = errtext.MaxError
)

// Failure says who failed a delivery, and why. It travels between nodes.
type Failure struct {
	// Outcome says how the delivery has ended. Before that, it is a verdict, Reclaimed, CutOff, Dropped or zero.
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
	f.Worker, f.Error = strings.Clone(safetext.Brief(f.Worker, MaxWorker)), strings.Clone(errtext.BriefError(f.Error))
	return f
}
