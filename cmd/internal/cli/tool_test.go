package cli

import (
	"flag"
	"slices"
	"strings"
	"testing"
)

func TestWordsAndFlagsMix(t *testing.T) {
	for line, want := range map[string][]string{
		"a --on b --n 3 c":    {"a", "b", "c"},
		"--n=3 a":             {"a"},
		"a -- --n b":          {"a", "--n", "b"},
		"--on":                nil,
		"-- -x":               {"-x"},
		"a --on=false -n 3 b": {"a", "b"},
	} {
		f := &Flags{FlagSet: flag.NewFlagSet("x", flag.ContinueOnError)}
		var on bool
		var n int
		f.Add(&on, "on", "")
		f.Add(&n, "n", "")
		if got, err := f.ParseWords(strings.Fields(line)); !slices.Equal(got, want) || err != nil {
			t.Errorf("%q: got %q, %v, want %q", line, got, err, want)
		}
	}
}

func TestNumberMayFollowAShortFlag(t *testing.T) {
	var n int
	var text string
	f := NewFlags("test", func(f *Flags) Run {
		f.Add(&n, "n", "")
		f.Add(&text, "text", "")
		return nil
	})
	if words, err := f.ParseWords([]string{"-n12", "--text", "-n3", "--", "-n4"}); err != nil || n != 12 || text != "-n3" || len(words) != 1 || words[0] != "-n4" {
		t.Errorf("got n=%d, text=%q, words %q, %v", n, text, words, err)
	}
}
