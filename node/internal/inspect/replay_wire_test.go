package inspect

import (
	"bytes"
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// everyField returns the values that 0.2.0 has written to testdata/history-*.gob.
func everyField() (question, answer) {
	point := journal.Point{End: true, Time: 1, ID: 2}
	q := question{
		Topic: "t", Without: []string{"disk"}, Waited: time.Second,
		Replay:  &Replay{Topic: "t", Channel: "c", From: "start", Preview: true, New: true},
		Reading: &Reading{From: point, Until: point, Places: map[string]uint64{"disk": 3}, Most: 4},
	}
	return q, answer{
		Journals: []string{"disk"}, Copies: []peers.Copy{{Journal: "j", Owner: "o", Led: true}}, Moved: journal.Moved{Again: 5, Skipped: 6},
		Created: true, Unknown: true, NotRetained: true, Error: "e",
		Pages: []durable.Page{{
			Journal: "disk", Numbers: []uint64{7}, Next: 8, More: true,
			Messages: []message.Message{{ID: 9, Timestamp: 10, Due: 11, Body: "x", Attempts: 12}},
		}},
	}
}

// Gob has many encodings of one value, so this reads the stored bytes and today's with the same reader.
func TestHistoryQuestionsKeepTheirFormat(t *testing.T) {
	stored := func(name string) *bytes.Buffer {
		b, err := os.ReadFile("testdata/history-" + name + ".gob")
		must(t, err)
		return bytes.NewBuffer(b)
	}
	q, a := everyField()
	var asked, answered bytes.Buffer
	must(t, errors.Join(q.write(&asked), a.write(&answered)))
	for name, in := range map[string][2]*bytes.Buffer{"stored": {stored("question"), stored("answer")}, "written": {&asked, &answered}} {
		if got, err := readQuestion(in[0]); err != nil || !reflect.DeepEqual(got, q) {
			t.Errorf("the %s question is read as %+v (%v), want %+v", name, got, err, q)
		}
		if got, err := readAnswer(in[1], maxHistoryAnswer); err != nil || !reflect.DeepEqual(got, a) {
			t.Errorf("the %s answer is read as %+v (%v), want %+v", name, got, err, a)
		}
	}
}

func TestBadHistoryQuestionsAndAnswersAreRefused(t *testing.T) {
	var long, whole, unnumbered bytes.Buffer
	q, a := everyField()
	q.Topic = strings.Repeat("t", maxHistoryQuestion)
	must(t, errors.Join(q.write(&long), a.write(&whole)))
	if _, err := readQuestion(&long); err == nil {
		t.Error("a question beyond the limit was read")
	}
	if _, err := readAnswer(&whole, int64(whole.Len()-1)); err == nil {
		t.Error("an answer beyond the limit was read")
	}
	a.Pages[0].Numbers = nil
	must(t, a.write(&unnumbered))
	if _, err := readAnswer(&unnumbered, maxHistoryAnswer); !errors.Is(err, errMalformedPage) {
		t.Errorf("a message without a number: got %v, want errMalformedPage", err)
	}
}
