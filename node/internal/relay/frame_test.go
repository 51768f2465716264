package relay

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// plainAnswers encodes answers without shortcuts.
func plainAnswers(answers []queue.Answer) (b []byte) {
	for _, a := range answers {
		b = binary.AppendUvarint(append(binary.AppendUvarint(b, uint64(a.ID)), byte(a.Outcome)), uint64(a.Delay))
	}
	return b
}

func readAnswers(r *message.Reader) (answers []queue.Answer) {
	for a := (answerRun{}); a.read(r); {
		for i, id := range a.ids {
			answers = append(answers, queue.Answer{ID: id, Outcome: a.outcome, Delay: a.delays[i]})
		}
	}
	return answers
}

func TestAnswersEqualTheirPlainEncoding(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, first := range []message.ID{0, 100, 1<<14 - 20, 0x18a433d50f669000, 1<<64 - 200} {
		a, answers := queue.Answer{ID: first}, []queue.Answer(nil)
		for range 500 {
			switch rnd.IntN(30) {
			case 0:
				a.Outcome = queue.Outcome(rnd.IntN(5))
			case 1:
				a.Delay = time.Duration(rnd.IntN(3)) * time.Second
			case 2:
				a.ID -= 70
			}
			a.ID++
			answers = append(answers, a)
		}
		if !slices.Equal(appendAnswers(nil, answers), plainAnswers(answers)) {
			t.Errorf("answers from id %x on are encoded differently", first)
		}
		if r := (&message.Reader{Rest: plainAnswers(answers)}); !slices.Equal(readAnswers(r), answers) || r.Bad {
			t.Errorf("answers from id %x on are not read as they were written", first)
		}
	}
}

func FuzzFrames(f *testing.F) {
	f.Add(message.AppendRecords(nil, []message.Message{{ID: 7, Timestamp: 8, Attempts: 1, Body: "x"}}))
	f.Add(appendAnswers(nil, []queue.Answer{{ID: 7, Outcome: queue.Requeued, Delay: time.Second}, {ID: 300}, {ID: 301}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		m := &message.Reader{Rest: b}
		if batch := m.Records(nil); !m.Bad {
			again := &message.Reader{Rest: message.AppendRecords(nil, batch)}
			if !slices.Equal(again.Records(nil), batch) || again.Bad {
				t.Errorf("messages %v are not read as they were written", batch)
			}
		}
		if load := readLoad(&message.Reader{Rest: b}); readLoad(&message.Reader{Rest: appendLoad(nil, load)}) != load || load.Pace < 0 {
			t.Errorf("load %v is not read as it was written", load)
		}
		ended := readDeliveries(&message.Reader{Rest: b})
		if !slices.Equal(readDeliveries(&message.Reader{Rest: appendDeliveries(1, ended)(nil)[1:]}), ended) {
			t.Errorf("deliveries %v are not read as they were written", ended)
		}
		a := &message.Reader{Rest: b}
		if answers := readAnswers(a); !a.Bad {
			again := &message.Reader{Rest: appendAnswers(nil, answers)}
			if !slices.Equal(again.Rest, plainAnswers(answers)) || !slices.Equal(readAnswers(again), answers) || again.Bad {
				t.Errorf("answers %v are not read as they were written", answers)
			}
		}
	})
}

// BenchmarkAnswers writes and reads a thousand FINs.
func BenchmarkAnswers(b *testing.B) {
	answers := make([]queue.Answer, 1000)
	for i := range answers {
		answers[i].ID = 0x18a433d50f669000 + message.ID(i)
	}
	var encoded []byte
	var a answerRun
	for b.Loop() {
		encoded = appendAnswers(encoded[:0], answers)
		a.read(&message.Reader{Rest: encoded})
	}
}

func TestAnswerToAPullFitsItsCountAndAFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a")
		defer m.end()
		rc := remoteConsumer{subscription: m.consume("a", 20).subscription}
		m.publish("a", slices.Repeat([]string{strings.Repeat("x", pullBytes/4)}, 8)...)
		for _, pull := range []struct{ asks, gets int }{{8, 4}, {1, 1}} {
			rc.pulled = pull.asks
			if got := len(rc.take()); got != pull.gets {
				t.Errorf("a pull for %d messages got %d, want %d", pull.asks, got, pull.gets)
			}
		}
	})
}
