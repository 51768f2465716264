package spool

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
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

func TestFilesKeepCopiedMessagesUntilTheCopiesAreSynced(t *testing.T) {
	for name, forget := range map[string]func(*Queue){
		"a sync":             func(q *Queue) { succeed(t, q.Flush()) },
		"an empty":           func(q *Queue) { succeed(t, q.Empty()) },
		"a plain read":       func(q *Queue) { takeFrom(t, q, 1) },
		"a plain release":    func(q *Queue) { lend(t, q, 1); q.Release() },
		"the end of a file":  func(q *Queue) { lend(t, q, 100); q.ReleaseCopied(q.copied.syncCopies) },
		"a read past a loan": func(q *Queue) { lend(t, q, 1); lend(t, q, 1) },
	} {
		o := testOptions(t)
		o.MaxBytesPerFile = 100 * (recordHead + int64(len(numbered(1, 1)[0].Body)))
		q := openQueue(t, o, nil)
		syncs := 0
		syncCopies := func() error {
			s, _, err := q.files.loadMeta()
			if s.read == (position{}) && q.files.exists(0) {
				syncs++
			}
			return err
		}
		for range 2 { // the second read writes the meta file, because it starts go-diskqueue again
			putOrFail(t, q, numbered(1, shortPut+1))
			lend(t, q, shortPut+1)
			q.ReleaseCopied(syncCopies)
			if s, _, _ := q.files.loadMeta(); s.read != (position{}) {
				t.Fatalf("the meta file has forgotten the originals: %+v", s)
			}
		}
		putOrFail(t, q, numbered(1, 100))
		q.Return(lend(t, q, 2))
		if syncs > 0 || q.Depth() != 100 {
			t.Errorf("%s: %d syncs came early, and the depth is %d", name, syncs, q.Depth())
		}
		forget(q)
		if syncs != 1 || q.copied != nil {
			t.Errorf("%s: the copies were synced %d times while the files had the originals, want once", name, syncs)
		}
	}
}

func lend(t *testing.T, q *Queue, n int) []message.Message {
	t.Helper()
	batch, err := q.Lend(nil, n)
	succeed(t, err)
	return batch
}
