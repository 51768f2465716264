package spool

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestPeekAndScanYieldToAnotherReader(t *testing.T) {
	q := openQueue(t, testOptions(t), nil)
	putOrFail(t, q, numbered(1, 4))
	next := q.Scan()
	_, remove, err := q.Peek(2, pullBytes)
	succeed(t, err)
	takeFrom(t, q, 1)
	if err := remove(); !errors.Is(err, ErrMoved) {
		t.Errorf("got %v, want %v", err, ErrMoved)
	}
	batch, _ := next()
	wantIDs(t, batch, 2, 3, 4)
}

func TestFailedReadIsNotTheEndOfTheQueue(t *testing.T) {
	o := testOptions(t)
	q := openQueue(t, o, func([]message.Message) {})
	deferred, _ := deferredBy(1, 2)
	putOrFail(t, q, append(numbered(10, 2), deferred...))
	diskOf(o).Fail(testdisk.Read, "*")
	defer diskOf(o).Mend()
	goOn := func(uint64, *message.Message) bool { return true }
	errs := map[string]error{}
	_, errs["Scan"] = q.Scan()()
	_, errs["Browse"] = q.Browse(0, goOn)
	_, errs["Delays.Browse"] = q.Delays().Browse(0, goOn)
	_, _, errs["Peek"] = q.Peek(1, pullBytes)
	_, errs["Take"] = q.Take(nil, 1)
	_, errs["Lend"] = q.Lend(nil, 1)
	for call, err := range errs {
		if !errors.Is(err, testdisk.Err) {
			t.Errorf("%s returns %v", call, err)
		}
	}
}

func TestBatchCannotReturnOnceTheQueueWasReadFurther(t *testing.T) {
	q := openQueue(t, testOptions(t), nil)
	putOrFail(t, q, numbered(1, 4))
	lent, _ := q.Lend(nil, 2)
	takeFrom(t, q, 1)
	if q.Return(lent) {
		t.Error("the queue claims to have the batch again")
	}
	wantIDs(t, takeFrom(t, q, 4), 4)
}

func TestRunOfDeferredMessagesIsDeliveredWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var in inbox
		q := openQueue(t, testOptions(t), in.deliver)
		batch, _ := deferredBy(1, 2, 3)
		batch = append(batch, numbered(10, 2)...)
		_, err := q.Save(batch)
		succeed(t, err)
		q.Want(1)
		if synctest.Wait(); !slices.Equal(in.messages(), batch[:4]) || q.Depth() != 1 || q.Deferred() != 0 {
			t.Errorf("got %+v, and %d are left, %d of them deferred", in.messages(), q.Depth(), q.Deferred())
		}
	})
}

func TestNothingIsAppendedBehindDamage(t *testing.T) {
	o := testOptions(t)
	q := openQueue(t, o, nil)
	putOrFail(t, q, numbered(1, 3))
	succeed(t, os.Truncate(filepath.Join(o.Dir, file0), recordHead+10))
	wantIDs(t, takeFrom(t, q, 1), 1)
	putOrFail(t, q, numbered(4, 2))
	wantIDs(t, takeFrom(t, q, 5), 4, 5)
}

func TestQueuesThatShareAListingFindTheirFilesBehindGaps(t *testing.T) {
	o := testOptions(t)
	o.Listing = new(Listing)
	dirContent{"q.diskqueue.000003.dat": rawRecords(1, 2), "q.diskqueue.000007.dat": rawRecords(3, 2)}.write(t, o.Dir)
	diskOf(o).Fail(testdisk.List, "*")
	other := Open("other", o, nil)
	diskOf(o).Mend()
	succeed(t, other.Close(numbered(9, 1)))
	wantIDs(t, takeFrom(t, openQueue(t, o, nil), 9), 1, 2, 3, 4)
}
