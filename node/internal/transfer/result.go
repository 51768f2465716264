// Package transfer is the one way in which a node stores a batch of messages on another node.
//
//	result.go      what has become of a batch, above all whether it may have been stored
//	batch.go       a batch and its format
//	sender.go      offers a batch to nodes in turn
//	streams.go     the connections that all topics share; frames.go has what travels on them
//	receive.go     the other end
//	place.go       the table that says whether a publish is forwarded
//	forward.go     chooses the nodes for forwarded publishes and drains
//	channels.go    gives them the channels that a batch needs
//	uplink.go      chooses the nodes for a sidecar
//	home.go        finds the one node that takes a topic with a home
//	batchgroup.go  sends the batches of many topics there together
//	cancel.go      sends a cancel there
//	find.go        reads a job there
//	backlog.go     sends the messages of a drain, and those that a sidecar has stored
//	pacer.go       limits how many of their bytes are under way
//	stalls.go      gives up on a node that does not store them
//	stop.go        what a stopping node still forwards
//	rescue.go      sends the messages that a stop could not save
//	forecast.go    asks the same nodes whether they would take a publish
//	origins.go     where dead letters come from
//
// The relay is apart: it lends messages, and their source node keeps them.
package transfer

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/internal/fence"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Outcome says what has become of a batch. It travels as its number.
type Outcome byte

const (
	// Unknown means that the batch may have been stored, in whole or in part, or may still be.
	Unknown Outcome = iota

	// Stored means that the batch is stored as safely as it has asked.
	Stored

	// Refused means that nothing was stored, because of the batch itself or a limit of its topic.
	Refused

	// TryAnother means that nothing was stored, because that node cannot take the batch now.
	TryAnother
)

// Result is an Outcome with its reason.
type Result struct {
	Outcome Outcome

	// Err is nil if the batch was stored. If several nodes have failed, it is the error with the
	// highest relevance.
	Err error

	// Node is the node that has stored the batch, or whose error Err is.
	Node Target

	// Tried counts the other nodes that were asked.
	Tried int

	// Detail is the encoded payload of a success: the message.Repeats for a batch of the kind
	// Deduped, the message.Cancellation for a cancel, or the Job for a find.
	Detail string
}

// Target names a node. With a whole peers.Member in each Result, every forwarded batch outgrew its goroutine's stack.
type Target struct{ ID, Name string }

// refused reports whether err is about the batch itself or a limit of its topic, so that nothing was stored.
func refused(err error) bool { return queue.Refused(err) || errors.Is(err, fence.ErrGivenUp) }

// Decline returns the result for a batch that was not given to a queue because of err.
func Decline(err error) Result {
	if refused(err) {
		return Result{Outcome: Refused, Err: err}
	}
	return Result{Outcome: TryAnother, Err: err}
}

// errorsBeforeWrite are the errors that a queue returns before it has written anything, besides refusals.
var errorsBeforeWrite = []error{
	queue.ErrAway, queue.ErrNotLeader, queue.ErrDraining, queue.ErrExiting, queue.ErrNoJournal, journal.ErrFull, journal.ErrSealed,
	queue.ErrNoReplace,
}

// ResultOf classifies a queue's error for a batch. Unless it is known to precede any write, the batch may be stored.
func ResultOf(err error) Result {
	switch {
	case err == nil:
		return Result{Outcome: Stored}
	case refused(err) || indexOf(err, errorsBeforeWrite) >= 0:
		return Decline(err)
	}
	return Result{Outcome: Unknown, Err: err}
}

// indexOf returns the index of the first of kinds that err is or wraps, or -1.
func indexOf(err error, kinds []error) int {
	return slices.IndexFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}

// ErrNoTarget means that there was no node to offer a batch to.
var ErrNoTarget = errors.New("no node available to receive messages")

// then combines the results of two attempts. If the outcome of either is unknown, so is that of both, unless one has
// stored the batch.
func (r Result) then(next Result) Result {
	sum := next
	if relevance(r.Err) > relevance(next.Err) {
		sum = r
	}
	if sum.Outcome != Stored && (r.Outcome == Unknown || next.Outcome == Unknown) {
		sum.Outcome = Unknown
	}
	sum.Tried = r.Tried + next.Tried
	return sum
}

// relevance ranks the answers of nodes, so that a publisher gets the most useful one: success, then a refusal of its
// batch, then a failure, then the lack of a quorum, and last a mere "not here".
func relevance(err error) int {
	switch {
	case err == nil:
		return 4
	case refused(err):
		return 3
	case errors.Is(err, queue.ErrNoQuorum):
		return 1
	case errors.Is(err, queue.ErrAway), errors.Is(err, ErrNoTarget):
		return 0
	}
	return 2
}

// causes are the errors that keep their identity on the way to the sender. Each travels as its position, from 1, so new ones go to the end.
var causes = []error{
	queue.ErrFull, queue.ErrTooLate, queue.ErrTooLarge, queue.ErrAway, queue.ErrNoQuorum, queue.ErrNoField, queue.ErrRestoring, fence.ErrGivenUp,
}

// remoteError is an error of another node.
type remoteError struct {
	text string

	// cause is the element of causes that the other node's error wrapped, or nil.
	cause error
}

func (e remoteError) Error() string { return e.text }
func (e remoteError) Unwrap() error { return e.cause }

// encode returns the answer to a batch: a byte for the outcome, a byte for a well-known error, and then the error's
// text or, after a success, which messages were duplicates.
func (r Result) encode() []byte {
	return append([]byte{byte(r.Outcome), byte(1 + indexOf(r.Err, causes))}, r.Text()+r.Detail...)
}

// decodeResult parses a node's answer to a batch: a byte for the outcome, a byte for a well-known error, and then the
// error's text or, after a success, which messages were duplicates.
func decodeResult(b []byte) Result {
	if len(b) < 2 || Outcome(b[0]) > TryAnother {
		return Result{Outcome: Unknown, Err: fmt.Errorf("unknown answer %q", b)}
	}
	if Outcome(b[0]) == Stored {
		return Result{Outcome: Stored, Detail: string(b[2:])}
	}
	err := remoteError{text: string(b[2:])}
	if cause := int(b[1]); cause > 0 && cause <= len(causes) {
		err.cause = causes[cause-1]
	}
	return Result{Outcome: Outcome(b[0]), Err: err}
}

// Text returns the text of the error, or nothing.
func (r Result) Text() string {
	if r.Err == nil {
		return ""
	}
	return r.Err.Error()
}

// ParseText rebuilds a Result from an answer that has only an error text. It recognizes well-known errors by their
// prefix.
func ParseText(text string) Result {
	if text == "" {
		return Result{Outcome: Stored}
	}
	for _, cause := range causes {
		prefix := cause.Error()
		if queue.Refused(cause) { // "full" alone could begin any text
			prefix += ": "
		}
		if strings.HasPrefix(text, prefix) {
			return ResultOf(remoteError{text, cause})
		}
	}
	return Decline(remoteError{text: text})
}
