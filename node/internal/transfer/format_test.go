package transfer

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/internal/fence"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestBatchesKeepTheirFormat(t *testing.T) {
	messages := []message.Message{{ID: 1, Timestamp: 2, Attempts: 3, Body: "x"}}
	for head, b := range map[string]Batch{
		"01":       {},
		"02 01 01": {Safety: policy.Safety(policy.OnDisk), History: true},
		"02 00 02": {Drained: true},
		"02 00 03": {Diverted: true},
		"02 02 00": {Safety: policy.Safety(policy.Synced)},
		"02 03 00": {Safety: policy.Limits{Replicas: 3}.Safety()},
	} {
		b.Topic, b.Channel, b.Messages = "t", "c", messages
		encode := func(b Batch) []byte { return b.appendTo(nil, nil) }
		decode := func(encoded []byte) (Batch, error) { return decodeBatch(encoded, nil) }
		wiretest.Codec(t, b, encode, decode, head+"01't' 01'c' 01 0000000000000001 0000000000000002 0003 00 01'x'")
	}
	wiretest.Bytes(t, appendFrame(nil, 7, []byte("batch")), "0000000e 04 0000000000000007 'batch'")
}

// Without an outcome, a refusal travels as the text of its error.
func TestRefusalsKeepTheirFormat(t *testing.T) {
	for stored, want := range map[string]error{
		"full: detail":                                    queue.ErrFull,
		"deferred too long: detail":                       queue.ErrTooLate,
		"too large for a durable topic: detail":           queue.ErrTooLarge,
		"no quorum for the journal of this topic: detail": queue.ErrNoQuorum,
		"the topic's home is not here":                    queue.ErrAway,
	} {
		if !errors.Is(ParseText(stored).Err, want) {
			t.Errorf("%q is not recognized as %q", stored, want)
		}
	}
}

func TestOriginsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, []message.ID{1, 1 << 63}, `[1,9223372036854775808]`)
	letters := []queue.Letter{{ID: 1, Topic: "t", Channel: "c", Attempts: 3, Published: 4, Died: 5, After: queue.TimedOut, Original: 6}}
	stored := wiretest.Bytes(t, queue.FormatLetters(letters), "'0000000000000001 t c 3 4 5 2 0000000000000006' 0a")
	if got := queue.ParseLetters(stored); !slices.Equal(got, letters) {
		t.Errorf("read %+v, want %+v", got, letters)
	}
}

func TestTransferBatch(t *testing.T) {
	due := time.Now().Add(time.Hour).UnixNano()
	sent := Batch{Topic: "t", Channel: "c", Messages: []message.Message{{ID: 1, Timestamp: 2, Attempts: 3, Body: "a"}, {ID: 4, Due: due, Body: ""}, {ID: 5, Due: 1, Body: "é"}}}
	b := sent.appendTo(nil, nil)
	got, err := decodeBatch(b, nil)
	must(t, err)
	if late := got.Messages[1].Due - due; late < 0 || late > int64(time.Minute) {
		t.Errorf("due %d ns late", late)
	}
	got.Messages[1].Due, sent.Messages[2].Due = due, 0
	if fmt.Sprint(got) != fmt.Sprint(sent) {
		t.Errorf("got %v, want %v", got, sent)
	}
	for n := range b {
		if _, err := decodeBatch(b[:n], nil); err == nil {
			t.Errorf("the first %d of %d bytes decode without an error", n, len(b))
		}
	}
}

func FuzzTransferBatch(f *testing.F) {
	f.Add(appendEnvelope(nil, Batch{Topic: "t", Channel: "c", Messages: []message.Message{{ID: 1, Body: "a"}, {ID: 2, Due: 1 << 62, Body: "b"}}}, nil, nil))
	f.Add([]byte{envelopeMark, 0, batchVersion1, 1, 't', 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	f.Add(appendEnvelope(nil, Batch{Topic: "t"}, []queue.Letter{{ID: 1, Topic: "t", Channel: "c"}}, nil))
	f.Add(appendEnvelope(nil, Batch{Topic: "t", Epoch: fence.Epoch{Producer: 1, Number: 2}}, nil, nil))
	f.Add(appendFrame(nil, 7, []byte("batch")))
	f.Fuzz(func(t *testing.T, b []byte) {
		if number, body, err := readFrame(bytes.NewReader(b), 1<<10); err == nil && !bytes.HasPrefix(b, appendFrame(nil, number, body)) {
			t.Errorf("as a frame it has the number %d and the body %q", number, body)
		}
		if r := decodeResult(b); (r.Outcome == Stored) != (r.Err == nil) {
			t.Errorf("as an answer it has the outcome %d and the error %v", r.Outcome, r.Err)
		}
		p, _, err := decodeEnvelope(b, nil)
		if err == nil && len(p.Messages)*20 > len(b) {
			t.Errorf("%d messages in %d bytes", len(p.Messages), len(b))
		}
	})
}

func TestEnvelopesAndOutcomesKeepTheirFormat(t *testing.T) {
	letters := []queue.Letter{{ID: 1, Topic: "t", Channel: "c", Attempts: 3, Published: 4, Died: 5, After: queue.TimedOut, Original: 6}}
	stored := wiretest.Bytes(t, appendEnvelope(nil, Batch{Topic: "t"}, letters, nil), "03 2e'0000000000000001 t c 3 4 5 2 0000000000000006' 0a 01 01't' 00 00")
	if b, got, err := decodeEnvelope(stored, nil); err != nil || b.Topic != "t" || !slices.Equal(got, letters) {
		t.Errorf("read %+v with %+v (%v)", b, got, err)
	}
	epoch := fence.Epoch{Producer: 1, Number: 2}
	stored = wiretest.Bytes(t, appendEnvelope(nil, Batch{Topic: "t", Epoch: epoch}, nil, nil), "04 0000000000000001 0000000000000002 03 00 01 01't' 00 00")
	if b, _, err := decodeEnvelope(stored, nil); err != nil || b.Topic != "t" || b.Epoch != epoch {
		t.Errorf("read %+v (%v)", b, err)
	}
	read := func(b []byte) (Result, error) { return decodeResult(b), nil }
	wiretest.Codec(t, ResultOf(nil), Result.encode, read, "01 00")
	wiretest.Codec(t, Result{Outcome: Stored, Detail: "012"}, Result.encode, read, "01 00 '012'")
	for stored, cause := range map[string]error{
		"00 00": nil, "02 01": queue.ErrFull, "02 02": queue.ErrTooLate, "02 03": queue.ErrTooLarge, "03 04": queue.ErrAway, "00 05": queue.ErrNoQuorum,
		"02 06": queue.ErrNoField, "02 08": fence.ErrGivenUp,
	} {
		wiretest.Codec(t, ResultOf(remoteError{"why", cause}), Result.encode, read, stored+"'why'")
	}
	for _, later := range [][]byte{nil, {4, 0}, {0, 99}} {
		if r := decodeResult(later); r.Outcome != Unknown {
			t.Errorf("the answer %v has the outcome %d, want Unknown", later, r.Outcome)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestBatchesTellDelaysFromTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, underWay := range []time.Duration{0, 1<<16 - 1, 1, 2, time.Second} {
			at := message.DelayUntil(time.Now().Add(time.Minute).UnixNano())
			sent := []message.Message{{Attempts: 1, Due: at}, {Attempts: 1, Due: message.InFlightUntil(at)}}
			encoded := Batch{Topic: "t", Messages: sent}.appendTo(nil, nil)
			time.Sleep(underWay)
			got, err := decodeBatch(encoded, nil)
			must(t, err)
			for i, m := range got.Messages {
				late, inFlight := time.Duration(m.Due-sent[i].Due)-underWay, message.MayBeInFlight(m.Attempts, m.Due)
				if inFlight != (i == 1) || late < 0 || late > time.Millisecond {
					t.Errorf("after %v message %d is %v late, and may be in flight: %v", underWay, i, late, inFlight)
				}
			}
		}
	})
}
