package safetext

import "testing"

func TestInvisibleCharactersAreShown(t *testing.T) {
	for text, want := range map[string]string{
		"pay\u200bpal":       `pay\u200bpal`,
		"\ufeff{}":           `\ufeff{}`,
		"a\u200db\u00ad":     `a\u200db\u00ad`,
		"\u3164\U000e0041":   `\u3164\U000e0041`,
		"é\u200c\u200c":      "é\u200c" + `\u200c`,
		"\u2764\ufe0f\ufe01": "\u2764\ufe0f" + `\ufe01`,
	} {
		if got := OneLine(text); got != want {
			t.Errorf("%+q is shown as %+q, want %+q", text, got, want)
		}
	}
	for _, text := range []string{"Zoë 東京", "\u2764\ufe0f\u200d\U0001f525", "\u0645\u06cc\u200c\u0631\u0648\u0645"} {
		if got := OneLine(text); got != text {
			t.Errorf("%+q is changed to %+q", text, got)
		}
	}
}
