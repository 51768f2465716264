package spool

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/node/invariants"
)

// The simulation forgives the loss of a message from the moment of this report.
func TestLentMessagesAreReportedAsUnspooledOnlyWhenReleased(t *testing.T) {
	o, unspooled := testOptions(t), 0
	defer invariants.Listen(func(q invariants.Queue, deed invariants.Deed, _ string) {
		if q.DataPath == o.Dir && deed == invariants.Unspooled {
			unspooled++
		}
	})()
	q := openQueue(t, o, nil)
	putOrFail(t, q, numbered(1, 3))
	batch, _ := q.Lend(nil, 2)
	q.Return(batch)
	batch, _ = q.Lend(nil, 2)
	wantIDs(t, batch, 1, 2)
	if unspooled != 0 {
		t.Errorf("%d messages are reported during the loan", unspooled)
	}
	if q.Release(); unspooled != 2 {
		t.Errorf("%d messages are reported after the release, want 2", unspooled)
	}
}
