package message

import "errors"

// Why a journal did not store a batch. They are here because queues pass them on without knowing journals.
var (
	ErrNoQuorum = errors.New("no quorum for the journal of this topic")
	ErrTooLarge = errors.New("too large for a durable topic")
)
