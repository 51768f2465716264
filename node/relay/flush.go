package relay

import (
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// Flush sends all waiting answers and failures to their source nodes. It returns when those that are
// connected have confirmed them, or ctx is done. It does not wait for later answers, which an
// ephemeral channel may give for ever.
func (r *Relay) Flush(ctx context.Context) {
	const pause = 5 * time.Millisecond
	lastFrames := map[*upstream]uint64{}
	r.mu.Lock()
	for _, u := range r.upstreams {
		lastFrames[u] = u.sendFailures()
	}
	r.mu.Unlock()
	for u, last := range lastFrames {
		for ctx.Err() == nil && u.awaitsConfirmation(last) {
			sleep.For(ctx, pause)
		}
	}
}

// sendFailures sends the failures that wait for a frame of answers with an empty one. It returns the
// number of the last such frame.
func (u *upstream) sendFailures() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.failures) > 0 {
		const noChannel, urgent = 0, true
		u.sendAnswers(noChannel, nil, urgent)
	}
	return u.answered
}

// awaitsConfirmation reports whether the source node is connected, and has yet to confirm a frame of
// answers up to the given one.
func (u *upstream) awaitsConfirmation(last uint64) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.stream != nil && len(u.answers) > 0 && u.answers[0].number <= last
}
