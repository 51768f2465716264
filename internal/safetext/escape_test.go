package safetext

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzText(f *testing.F) {
	for _, seed := range []string{"a\x1b[2J\n", "\xff\xfea\x00", "\u202e\x9b", "a\rb"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, saved string) {
		if shown := OneLine(saved); !utf8.ValidString(shown) || strings.ContainsFunc(shown, controlsLayout) {
			t.Errorf("%q is shown as %q", saved, shown)
		}
	})
}
