package drain

import (
	"cmp"
	"context"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/internal/parallel"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// movesLogs reports whether a topic is drained by copying its journal contents with the channels' positions. Otherwise,
// as for any memory topic (safety 0), its messages go channel by channel.
func movesLogs(t *queue.Topic) bool { return t.Safety() > 0 }

// moveLogs moves a topic's journal contents, with the channels' positions, to other nodes. Of a topic that is no longer
// durable it sends only the retained messages, and leaves the rest to transferAll.
func (d *Drainer) moveLogs(ctx context.Context, r *round, t *queue.Topic) error {
	if !movesLogs(t) {
		return durable.Of(t).SendHistory(d.send(ctx, r, transfer.Batch{Topic: t.Name(), History: true}))
	}
	return d.node.Mover.Drain(ctx, t, r.began, func(moved move.Moved) {
		d.movedLogs.Store(true)
		d.count(moved)
	})
}

// inOrderOfLogs calls do for the drain's topics in the order in which their logs should leave, and returns those for
// which it has reported true.
func (d *Drainer) inOrderOfLogs(do func(*queue.Topic) bool) []*queue.Topic {
	return smallestFirst(d.topics(), d.atOnce(move.PageBytes), sizeOfLogs, do)
}

// sizeOfLogs estimates the bytes that a topic moves as whole logs.
func sizeOfLogs(t *queue.Topic) (bytes int64) {
	for _, log := range durable.Of(t).Logs() {
		if movesLogs(t) && log.Movable() {
			bytes += log.Export().Bytes()
		}
	}
	return bytes
}

// smallestFirst is like parallel.Filter, but the logs that need several pages go last, one by one and by their size.
// A log is safe only once all of it has arrived, so logs that shared a link would all miss a deadline.
func smallestFirst[T comparable](logs []T, width int, sizeOf func(T) int64, do func(T) bool) []T {
	var small, large []T
	sizes := map[T]int64{} // measured once, because consumers go on
	for _, log := range logs {
		if sizes[log] = sizeOf(log); sizes[log] > move.PageBytes {
			large = append(large, log)
		} else {
			small = append(small, log)
		}
	}
	slices.SortStableFunc(large, func(a, b T) int { return cmp.Compare(sizes[a], sizes[b]) })
	passed := parallel.Filter(small, width, do)
	return append(passed, parallel.Filter(large, 1, do)...)
}
