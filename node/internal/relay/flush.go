package relay

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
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

// AwaitFinishes returns when the source nodes have applied the finishes of some messages, or ctx is done. It returns the
// source node of each message whose finish is still on its way. It does not wait for a node that isGone.
func (r *Relay) AwaitFinishes(ctx context.Context, ids []message.ID, isGone func(node string) bool) map[message.ID]string {
	r.mu.Lock()
	upstreams := slices.Collect(maps.Values(r.upstreams))
	r.mu.Unlock()
	unconfirmed := map[message.ID]string{}
	wanted := make(map[message.ID]bool, len(ids))
	for _, id := range ids {
		wanted[id] = true
	}
	for _, u := range upstreams {
		left, confirmed := u.askToConfirm(wanted)
		for len(left) > 0 && !isGone(u.node) && sleep.Until(ctx, confirmed) {
			left, confirmed = u.askToConfirm(wanted)
		}
		for _, id := range left {
			unconfirmed[id] = u.node
		}
	}
	return unconfirmed
}

// askToConfirm returns those of some messages whose finishes the source node has yet to confirm. If there are any, it asks
// the node to do so at once, and also returns a channel that is closed at its next confirmation.
func (u *upstream) askToConfirm(ids map[message.ID]bool) (left []message.ID, confirmed <-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, f := range u.answers {
		for _, a := range f.answers {
			if a.Outcome == queue.Finished && ids[a.ID] {
				left = append(left, a.ID)
			}
		}
	}
	if len(left) == 0 {
		return nil, nil
	}
	if u.confirmed == nil {
		u.confirmed = make(chan struct{})
	}
	if u.stream != nil {
		u.stream.send(frameConfirm, appendNumber(0))
	}
	return left, u.confirmed
}
