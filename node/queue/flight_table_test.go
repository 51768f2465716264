package queue

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestInFlightFindsMessagesByID(t *testing.T) {
	sources := map[string]func(r *rand.Rand) message.ID{
		"ids in a row":             func(r *rand.Rand) message.ID { return message.ID(0x18a433d50f669000 + r.IntN(500)) },
		"ids of several units":     func(r *rand.Rand) message.ID { return message.ID(r.IntN(20)<<22 | 5<<12 | r.IntN(20)) },
		"any ids":                  func(r *rand.Rand) message.ID { return message.ID(r.IntN(300)) * 0x123456789abcdef },
		"ids that share a home":    func(r *rand.Rand) message.ID { return message.ID(r.IntN(16)<<8 | r.IntN(3)<<12) },
		"ids around 0 and the top": func(r *rand.Rand) message.ID { return message.ID(r.IntN(60)) - 30 },
	}
	for name, next := range sources {
		t.Run(name, func(t *testing.T) {
			r := rand.New(rand.NewPCG(1, 2))
			flights, want, s := flightTable{}, map[message.ID]int64{}, &Subscription{}
			for step := range int64(20000) {
				id := next(r)
				f, slot := flights.get(id)
				delivered, known := want[id]
				switch {
				case (f != nil) != known || (known && (f.message.ID != id || f.delivered != delivered)):
					t.Fatalf("step %d: %x is %+v, want it to be known: %t, since %d", step, id, f, known, delivered)
				case r.IntN(3) > 0:
					if added := flights.add(id, &message.Message{ID: id}, s, step, step+r.Int64N(3)); added == known {
						t.Fatalf("step %d: added %x: %t, though it was known: %t", step, id, added, known)
					} else if added {
						want[id] = step
					}
				case known:
					flights.remove(slot)
					delete(want, id)
				}
				if flights.count != len(want) || s.deadlines.count != len(want) {
					t.Fatalf("step %d: %d and %d are in flight, want %d", step, flights.count, s.deadlines.count, len(want))
				}
			}
			last, n := int64(0), 0
			for slot := s.deadlines.first; slot != 0; slot = flights.slots[slot].after {
				f := &flights.slots[slot]
				if _, known := want[f.message.ID]; !known || f.deadline < last {
					t.Fatalf("%x comes with deadline %d after %d, known: %t", f.message.ID, f.deadline, last, known)
				}
				last = f.deadline
				n++
			}
			if n != len(want) {
				t.Errorf("%d deadlines are linked, want %d", n, len(want))
			}
		})
	}
}

// BenchmarkInFlight measures adding, finding and removing one message, with 2500 in flight. The map shows the cost of a separate
// index.
func BenchmarkInFlight(b *testing.B) {
	b.Run("inFlight", func(b *testing.B) {
		var flights flightTable
		s := &Subscription{}
		benchmarkIndex(b, func(id message.ID) { flights.add(id, &message.Message{ID: id}, s, 0, 0) }, func(id message.ID) {
			_, slot := flights.get(id)
			flights.remove(slot)
		})
	})
	b.Run("map", func(b *testing.B) {
		table, sum := map[message.ID]uint32{}, uint32(0)
		benchmarkIndex(b, func(id message.ID) { table[id] = 1 }, func(id message.ID) { sum += table[id]; delete(table, id) })
	})
}

func benchmarkIndex(b *testing.B, add, remove func(message.ID)) {
	id := message.ID(0x18a433d50f669000)
	for range 2500 {
		id++
		add(id)
	}
	b.ReportAllocs()
	for b.Loop() {
		id++
		add(id)
		remove(id - 2500)
	}
}

func TestNewDeadlineKeepsSlotAndFailure(t *testing.T) {
	flights, s := flightTable{}, &Subscription{}
	for id := range message.ID(3) {
		flights.add(id, &message.Message{ID: id}, s, 0, 10)
	}
	f, slot := flights.get(0)
	flights.explain(f, Failure{Error: "slow"})
	flights.setDeadline(slot, 20)

	f, now := flights.get(0)
	if now != slot || s.deadlines.last != slot || f.deadline != 20 || f.position != 1 {
		t.Errorf("the flight of slot %d is in slot %d: %+v", slot, now, f)
	}
	if why := flights.failure(f, TimedOut); why.Error != "slow" {
		t.Errorf("its failure is %+v", why)
	}
}

func TestMessagesWithOneIDAreAnsweredApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := withSource(t, testOptions(t))
		s, _ := subscribe(t, c, 5, Terms{})
		f.inlet.Deliver([]message.Message{{ID: 1, Body: "of a", Source: 1}, {ID: 1, Body: "of b", Source: 2}})
		got := take(s)
		put(t, c, []message.Message{{ID: 1, Body: "own", Timestamp: 1}, {ID: 1, Body: "own", Timestamp: 2}})
		got = append(got, take(s)...)
		wantBodies(t, bodiesOf(got), "of a", "of b", "own", "own")

		ids := message.IDs(got)
		s.Touch(ids[2:], noFailure(t))
		s.Finish([]message.ID{ids[0], ids[2]}, noFailure(t))
		s.Requeue([]message.ID{ids[1], ids[3]}, []time.Duration{time.Hour, 0}, noFailure(t))
		f.wantAnswers(Answer{ID: 1, Source: 1, Outcome: Finished}, Answer{ID: 1, Source: 2, Outcome: Requeued, Delay: time.Hour})
		if again := take(s); len(again) != 1 || again[0].ID != 1 || again[0].Timestamp != 2 {
			t.Errorf("got %v, want the requeued message under its own id", again)
		}
	})
}

func TestTransferMovesAllMessagesWithOneID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		const count = 3 * MoveMessages
		for i := range int64(count) {
			m := message.Message{ID: 1, Timestamp: i + 1, Body: "x"}
			if i >= 10 {
				m.Due = time.Now().Add(time.Hour).UnixNano()
			}
			put(t, c, []message.Message{m})
		}
		s, _ := subscribe(t, c, 5, Terms{})
		take(s)
		c.setPauseReason(suspended, true)
		var moved []message.Message
		_, err := c.Transfer(func(batch []message.Message) error {
			moved = append(moved, batch...)
			return nil
		}, true)
		if err != nil || len(moved) != count || len(identities(moved)) != count {
			t.Errorf("moved %d messages, %d different ones, want %d: %v", len(moved), len(identities(moved)), count, err)
		}
	})
}

func identities(batch []message.Message) map[identity]bool {
	set := make(map[identity]bool, len(batch))
	for i := range batch {
		set[identityOf(&batch[i])] = true
	}
	return set
}
