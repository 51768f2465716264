package spool

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestBrowsingContinuesAtABookmarkAndTakesNothing(t *testing.T) {
	o := testOptions(t)
	o.MaxBytesPerFile = 100 // three messages
	q := Open("t", o, nil)
	defer q.Close(nil)
	stored, due := numbered(1, 10), time.Now().Add(time.Hour).UnixNano()
	stored[7].Due = due
	if err := q.Put(stored); err != nil {
		t.Fatal(err)
	}
	next := uint64(0)
	browse := func(n int) (batch []message.Message) {
		t.Helper()
		var err error
		next, err = q.Browse(next, func(_ uint64, m *message.Message) bool {
			if len(batch) == n {
				return false
			}
			batch = append(batch, *m)
			return true
		})
		if err != nil {
			t.Fatal(err)
		}
		return batch
	}
	wantIDs(t, browse(2), 1, 2)
	wantIDs(t, browse(2), 3, 4)
	taken, _ := q.Take(nil, 6)
	wantIDs(t, taken, 1, 2, 3, 4, 5, 6)
	rest := browse(100)
	wantIDs(t, rest, 7, 8, 9, 10)
	if rest[1].Due != due {
		t.Errorf("the deferred message is due at %d, want %d", rest[1].Due, due)
	}
	if err := q.Put(numbered(11, 3)); err != nil {
		t.Fatal(err)
	}
	wantIDs(t, browse(100), 11, 12, 13)
	if taken, _ = q.Take(nil, 100); len(taken) != 7 || taken[1].Due != due {
		t.Errorf("browsing has changed the queue, which now holds %+v", taken)
	}
}

func TestBrowsingSmallMessagesDecodesFewAhead(t *testing.T) {
	const count = 10_000
	o := testOptions(t)
	o.MaxBytesPerFile = 1 << 20
	q := Open("t", o, nil)
	defer q.Close(nil)
	if err := q.Put(numbered(1, count)); err != nil {
		t.Fatal(err)
	}
	browse := func(n int) {
		seen := 0
		_, err := q.Browse(0, func(_ uint64, m *message.Message) bool {
			seen++
			return seen < n && m.ID == message.ID(seen)
		})
		if err != nil || seen != n {
			t.Errorf("saw %d of %d messages in order: %v", seen, n, err)
		}
	}
	browse(count)
	if n := testing.AllocsPerRun(3, func() { browse(1) }); n > count/2 { // each decoded message is allocated
		t.Errorf("browsing one message takes %v allocations", n)
	}
}
