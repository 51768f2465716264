package queue

import (
	"errors"
	"fmt"
)

// AddChannels creates those channels that are missing, as far as it can. Each gets all messages that wait in the topic, of which the first
// would otherwise take most. Calls for one topic must not overlap.
func (t *Topic) AddChannels(names []string) (failed error) {
	if len(names) > 1 && len(t.route.Load().takers) == 0 {
		t.set(func(r *route) { r.held.set(growing, true) })
		defer t.set(func(r *route) { r.held.set(growing, false) })
	}
	for _, name := range names {
		_, err := t.Channel(name)
		failed = errors.Join(failed, err)
	}
	return failed
}

// SetIncomplete makes the topic refuse publishes because it could not add a channel that would miss them. Nil ends that.
func (t *Topic) SetIncomplete(why error) {
	if why != nil {
		why = fmt.Errorf("%w: %w", ErrNoJournal, why)
	} else if t.route.Load().incomplete == nil {
		return
	}
	t.set(func(r *route) { r.incomplete = why })
}

// Shared reports whether the channel has had a local consumer that takes the messages of other nodes too.
func (c *Channel) Shared() bool { return c.shared.Load() }
