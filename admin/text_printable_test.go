package admin

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestBodiesAreFormatted(t *testing.T) {
	deep := strings.Repeat(`["]",`, 100) + "0" + strings.Repeat("]", 100)
	for _, c := range []struct{ body, as, want string }{
		{`{"id":12345678901234567890,"to":"Zoë"}`, "", "{\n  \"id\": 12345678901234567890,\n  \"to\": \"Zoë\"\n}"},
		{`{"a":1}`, AsText, `{"a":1}`},
		{`{"cut":`, "", `{"cut":`},
		{deep, "", deep},
		{"one\r\n\ttwo \x1b[2J \u009b \u202e", "", "one\\r\n\ttwo \\x1b[2J \\u009b \\u202e"},
		{"a\xff", "", "00000000  61 ff" + strings.Repeat(" ", 45) + "|a.|"},
		{"ab", AsHex, "00000000  61 62" + strings.Repeat(" ", 45) + "|ab|"},
	} {
		if got := FormatBody([]byte(c.body), c.as); got != c.want {
			t.Errorf("%q as %q is %q, want %q", c.body, c.as, got, c.want)
		}
	}
}

func FuzzNothingShownSteersATerminal(f *testing.F) {
	f.Add("\x1b]0;title\a\n")
	f.Add("{\"a\":\"\u009b31m\x7f\"}")
	f.Add("\x9b31m")
	f.Fuzz(func(t *testing.T, text string) {
		body := strings.NewReplacer("\n", "", "\t", "").Replace(FormatBody([]byte(text), ""))
		if shown := body + OneLine(text); strings.ContainsFunc(shown, unicode.IsControl) || !utf8.ValidString(shown) {
			t.Errorf("%q is shown as %q", text, shown)
		}
	})
}

func TestJSONBehindAByteOrderMarkIsIndented(t *testing.T) {
	if got, want := FormatBody([]byte("\ufeff[1]"), ""), "\\ufeff[\n  1\n]"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
