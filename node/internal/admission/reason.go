package admission

import (
	"errors"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// protocolTexts stand in for the errors of the protocols, which may quote what a stranger has sent.
var protocolTexts = map[api.Reason]string{
	api.RefusedInvalid: "a message was empty, too big, malformed or deferred too long",
	api.RefusedDenied:  "a publisher lacks credentials, the right to publish or TLS, or is locked out",
}

// reasons is in the order in which they count for an error that wraps several.
var reasons = []struct {
	err    error
	reason api.Reason
}{
	{queue.ErrFull, api.RefusedFull},
	{queue.ErrRestoring, api.RefusedRestoring},
	{queue.ErrNoField, api.RefusedMissingField},
	{queue.ErrTooLate, api.RefusedInvalid},
	{queue.ErrTooLarge, api.RefusedInvalid},
	{queue.ErrNameConflict, api.RefusedInvalid},
	{queue.ErrNeedsUpgrade, api.RefusedInvalid},
	{queue.ErrNoAutoCreate, api.RefusedUnknownTopic},
	{queue.ErrTooMany, api.RefusedTooManyTopics},
	{journal.ErrFull, api.RefusedDiskFull},
	{queue.ErrAway, api.RefusedNoHome},
	{journal.ErrSealed, api.RefusedNoHome},
	{queue.ErrNoQuorum, api.RefusedNoQuorum},
	{queue.ErrDraining, api.RefusedDraining},
	{queue.ErrExiting, api.RefusedExiting},
	{journal.ErrClosed, api.RefusedExiting},
	{queue.ErrNoJournal, api.RefusedDiskFailed},
}

// reasonOf returns the word under which the error of a publish is counted and shown.
func (in *Intake) reasonOf(topic string, err error) api.Reason {
	if files.NoSpace(err) {
		return api.RefusedDiskFull
	}
	if errors.Is(err, queue.ErrNoQuorum) && in.o.PolicyOf(topic).Homed() { // a missing home has the same error
		return api.RefusedNoHome
	}
	for _, r := range reasons {
		if errors.Is(err, r.err) {
			return r.reason
		}
	}
	return api.RefusedDiskFailed // the operating system has errors of its own
}
