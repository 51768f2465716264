package dedupe

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/message"
)

var byID, _ = field.Parse("/id")

// windowOver returns a window of a minute, with a piece of history for each message.
func windowOver(maxIDs int64, stored ...message.Message) *Window {
	return New(Settings{byID, time.Minute, maxIDs}, new(message.Clock), func(_, _ int64) (pieces []Piece, _ error) {
		for _, m := range stored {
			pieces = append(pieces, func(yield func(*message.Message) bool) error {
				yield(&m)
				return nil
			})
		}
		return pieces, nil
	})
}

func wantRepeats(t *testing.T, w *Window, want string, bodies ...string) Result {
	t.Helper()
	var batch []message.Message
	for _, body := range bodies {
		batch = append(batch, message.Message{Body: body})
	}
	r, err := w.Publish(batch, func([]message.Message) error { return nil })
	if got := message.Repeats(batch); got != want || err != nil {
		t.Errorf("%s have the repeats %q (%v), want %q", bodies, got, err, want)
	}
	return r
}

const one, two, three = `{"id":1}`, `{"id":2}`, `{"id":3}`

func TestUnsetIDCostsNoMessage(t *testing.T) {
	wantRepeats(t, windowOver(10), "00100", `{"id":0,"n":1}`, `{"id":0,"n":2}`, `{"id":0,"n":1}`, `{"id":{},"n":1}`, `{"id":{},"n":2}`)
}

func TestFailedPublishLeavesNoTrace(t *testing.T) {
	w, batch := windowOver(10), []message.Message{{Body: one}, {Body: one}}
	if _, err := w.Publish(batch, func([]message.Message) error { return errors.New("full") }); err == nil || message.Repeats(batch) != "" {
		t.Errorf("got %v and the repeats %q, want an error and none", err, message.Repeats(batch))
	}
	wantRepeats(t, w, "012", one, one, `{"id":1.0}`)
}

// at returns a message that is stamped some time from now.
func at(d time.Duration, body string) message.Message {
	return message.Message{Timestamp: time.Now().Add(d).UnixNano(), Body: body}
}

func TestEachIDHasItsOwnAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := windowOver(10, at(24*time.Hour, one), at(-24*time.Hour, three), at(-50*time.Second, two))
		wantRepeats(t, w, "110", one, two, three)
		time.Sleep(10 * time.Second)
		wantRepeats(t, w, "101", one, two, three)
		time.Sleep(50 * time.Second)
		wantRepeats(t, w, "010", one, two, three)
		time.Sleep(2 * time.Minute)
		if w.Len() != 0 {
			t.Errorf("a quiet topic keeps %d ids", w.Len())
		}
	})
}

func TestIDsAreAgedByTheClockThatStampedThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := windowOver(10, at(-24*time.Hour-2*time.Minute, one), at(-24*time.Hour-50*time.Second, two), at(-time.Hour, three))
		w.clock.AddSkew(message.Skew{Lead: 24 * time.Hour})
		wantRepeats(t, w, "010", one, two, three)
		time.Sleep(10 * time.Second)
		wantRepeats(t, w, "", two)
	})
}

func TestIDFromTheFutureAgesBeforeTheFirstPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := windowOver(10, at(24*time.Hour, one))
		time.Sleep(time.Minute)
		wantRepeats(t, w, "", one)
	})
}

func TestOnlyIDsWithinTheWindowCountAsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := windowOver(2)
		wantRepeats(t, w, "", one, two)
		time.Sleep(time.Minute)
		if r := wantRepeats(t, w, "", one, two, three); r.Forgotten != 1 {
			t.Errorf("%d ids are forgotten, want 1", r.Forgotten)
		}
		wantRepeats(t, w, "011", one, two, three)
	})
}

func TestTableAgreesWithAMap(t *testing.T) {
	type added struct {
		number int64
		at     time.Duration
	}
	for _, limit := range []int64{1, 7, blockSize, 100_000} {
		r, table, plain := rand.New(rand.NewPCG(1, 2)), newTable(5*time.Second, limit), map[ID]added{}
		var last added
		for range 50_000 {
			last.at += time.Duration(r.IntN(3)) * time.Millisecond
			if r.IntN(10_000) == 0 {
				last.at += time.Minute
			}
			table.expire(last.at)
			d := DigestOf(byID, `{"id":`+strconv.Itoa(r.IntN(9000))+`}`)
			before, want := plain[d.ID]
			want = want && last.number-before.number < limit && last.at-before.at < table.window
			if _, got := table.find(d.ID, last.at); got != want {
				t.Fatalf("limit %d: %v is found after %v: %v, want %v", limit, before, last, got, want)
			}
			if !want {
				table.add(d, last.at)
				last.number++
				plain[d.ID] = last
			}
			if len(table.blocks) > int(table.len())/blockSize+2 {
				t.Fatalf("limit %d: %d blocks for %d ids", limit, len(table.blocks), table.len())
			}
		}
	}
}
