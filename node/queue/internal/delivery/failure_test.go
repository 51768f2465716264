package delivery

import (
	"fmt"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestAFrequentFailureDoesNotPushOutARareOne(t *testing.T) {
	var l RecentFailures
	l.Add(Failure{Error: "rare"}, 1, 0)
	for i := range int64(100) {
		l.Add(Failure{Error: "frequent"}, 2, i)
	}
	if len(l) != 2 || l[0].Count != 100 || l[0].At != 99 || l[1].Error != "rare" {
		t.Fatalf("got %+v", l)
	}
	for i := range 100 {
		l.Add(Failure{Error: fmt.Sprint("status ", i)}, 1, 0)
	}
	if len(l) != latestKept || l[0].Error != "status 99" || l[latestKept-1].Error != "status 90" {
		t.Errorf("got %+v, want the last ten", l)
	}
}

func TestErrorsThatDifferOnlyInIDsShareARow(t *testing.T) {
	long := strings.Repeat(" went wrong", 30)
	for _, c := range []struct {
		first, second string
		rows          int
	}{
		{"order 7: timeout", "order 4711: timeout", 1},
		{"job 0b1c2d3e-abcd-4f00-9c1d-aa00bb11cc22 failed", "job ffeeddcc-1234-4abc-beef-0123456789ab failed", 1},
		{"no mailbox ann.lee@example.com", "no mailbox bob@example.org", 1},
		{"order 7" + long, "order 4711" + long, 1},
		{"order 7: timeout", "order 7: refused", 2},
		{"GET /users/7", "GET /orders/7", 2},
		{"got status code 404", "got status code 500", 2},
	} {
		var l RecentFailures
		l.Add(Failure{Error: c.first}.Cleaned(), 1, 0)
		last := Failure{Error: c.second}.Cleaned()
		if l.Add(last, 1, 0); len(l) != c.rows || l[0].Failure != last {
			t.Errorf("got %+v, want %d rows that begin with the last text", l, c.rows)
		}
	}
}

func TestAnErrorOfManyWorkersDoesNotPushOutARareOne(t *testing.T) {
	var l RecentFailures
	l.Add(Failure{Error: "rare"}, 1, 0)
	for i := range 100 {
		l.Add(Failure{Worker: fmt.Sprint(i), Error: fmt.Sprint("order ", i)}, 1, 0)
	}
	if len(l) != latestKept || l[latestKept-1].Error != "rare" {
		t.Errorf("got %+v", l)
	}
}

func FuzzCleanedTextsAreShortLines(f *testing.F) {
	for _, text := range []string{"", "\xff\u200d", "a\tb\r\n\x1b[2J\xff\u202e", strings.Repeat("ü", 500), strings.Repeat("\x00", 100), strings.Repeat("x", MaxError)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := Failure{Worker: text, Error: text}.Cleaned()
		both := got.Worker + got.Error
		if len(got.Worker) > MaxWorker || len(got.Error) > MaxError || !utf8.ValidString(both) || strings.ContainsFunc(both, unicode.IsControl) {
			t.Errorf("got %+v", got)
		}
		if again := got.Cleaned(); again != got {
			t.Errorf("%+v becomes %+v on the next node", got, again)
		}
	})
}
