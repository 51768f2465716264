package delivery

import (
	"fmt"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestAFrequentFailureDoesNotPushOutARareOne(t *testing.T) {
	var l Latest
	l.Add(Failure{Error: "rare"}, 1, 0)
	for i := range int64(100) {
		l.Add(Failure{Error: "frequent"}, 2, i)
	}
	if len(l) != 2 || l[0].Count != 100 || l[0].At != 99 || l[1].Error != "rare" {
		t.Fatalf("got %+v", l)
	}
	for i := range 100 {
		l.Add(Failure{Error: fmt.Sprint(i)}, 1, 0)
	}
	if len(l) != latestKept || l[0].Error != "99" || l[latestKept-1].Error != "90" {
		t.Errorf("got %+v, want the last ten", l)
	}
}

func FuzzCleanedTextsAreShortLines(f *testing.F) {
	for _, text := range []string{"", "a\tb\r\n\x1b[2J\xff\u202e", strings.Repeat("ü", 500), strings.Repeat("\x00", 100), strings.Repeat("x", MaxError)} {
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
