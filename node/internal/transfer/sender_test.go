package transfer

import (
	"errors"
	"io"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestOnlyAnErrorBeforeWritingLetsAKeyedBatchGoOn(t *testing.T) {
	keyed := shipment{home: policy.Home{Replicas: 3, ID: "j"}}
	for err, goesOn := range map[error]bool{
		queue.ErrAway: true, queue.ErrNotLeader: true, queue.ErrDraining: true, journal.ErrFull: true,
		queue.ErrNoQuorum: false, queue.ErrFull: false, errors.New("input/output error"): false,
	} {
		if r := decodeResult(ResultOf(err).encode()); keyed.endsSearch(r) == goesOn {
			t.Errorf("%q has the fate %d; want the batch to go on: %v", err, r.Fate, goesOn)
		}
	}
}

func TestDoubtStaysUntilABatchIsStored(t *testing.T) {
	r := ResultOf(io.EOF).then(ResultOf(queue.ErrFull)).then(ResultOf(queue.ErrAway))
	if r.Fate != Unknown || r.Err != queue.ErrFull {
		t.Errorf("got the fate %d and %v, want Unknown with the refusal", r.Fate, r.Err)
	}
	if r = r.then(ResultOf(nil)); r.Fate != Stored || r.Err != nil {
		t.Errorf("got the fate %d and %v, want Stored", r.Fate, r.Err)
	}
}
