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
			t.Errorf("%q has the outcome %d; want the batch to go on: %v", err, r.Outcome, goesOn)
		}
	}
}

func TestDoubtStaysUntilABatchIsStored(t *testing.T) {
	r := ResultOf(io.EOF).then(ResultOf(queue.ErrFull)).then(ResultOf(queue.ErrAway))
	if r.Outcome != Unknown || r.Err != queue.ErrFull {
		t.Errorf("got the outcome %d and %v, want Unknown with the refusal", r.Outcome, r.Err)
	}
	if r = r.then(ResultOf(nil)); r.Outcome != Stored || r.Err != nil {
		t.Errorf("got the outcome %d and %v, want Stored", r.Outcome, r.Err)
	}
}

func TestOnlyAClearAnswerCountsAsStored(t *testing.T) {
	for name, r := range map[string]Result{
		"no answer":          decodeResult(nil),
		"half an answer":     decodeResult([]byte{byte(Stored)}),
		"an unknown outcome": decodeResult([]byte{byte(TryAnother) + 1, 0}),
		"an unknown cause":   decodeResult([]byte{byte(Refused), 255}),
		"an unknown text":    ParseText("broken"),
	} {
		if r.Outcome == Stored || r.Err == nil {
			t.Errorf("%s has the result %+v, want a failure", name, r)
		}
	}
}
