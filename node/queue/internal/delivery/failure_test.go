package delivery

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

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

func TestFailureKeepsACauseThatFollowsFrames(t *testing.T) {
	f := Failure{Error: strings.Repeat("\tat a.B\n", 99) + "refused"}.Cleaned()
	if !strings.Contains(f.Error, "refused") {
		t.Errorf("got %s", f.Error)
	}
}
