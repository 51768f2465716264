package queue

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// DropJobs drops the messages with w's ids from a topic and all its channels, and says what has become of them. Listeners
// keep their copies. After an error, some may be gone.
func (b *Broker) DropJobs(t *Topic, w Withdrawal) (result message.Cancellation, _ error) {
	isRunning := false
	w.whileFrozen = func(c *Channel) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if slices.ContainsFunc(c.contents.stores, func(s store) bool { return s.recovering }) {
			return ErrBusy // nobody knows yet whether the job runs
		}
		for _, id := range w.IDs {
			if f, _ := c.contents.inFlight.get(id); f != nil {
				isRunning = true
			}
		}
		return nil
	}
	// The topic comes first, because it passes messages on to the channels.
	dropped, err := b.Withdraw(t, nil, w)
	for _, c := range t.Channels() {
		if err == nil && !names.Ephemeral(c.name) {
			var n int
			n, err = b.Withdraw(t, c, w)
			dropped += n
		}
	}
	switch {
	case isRunning:
		return message.Running, err
	case dropped > 0:
		return message.Cancelled, err
	}
	return message.NotFound, err
}
