package errtext

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

var longErrors = map[string]struct{ text, begins string }{
	"Java": {
		"no bill" + strings.Repeat("\r\n\tat a.B(B.java:1)", 999) + "\r\nCaused by: refused",
		`no bill\r\nCaused by: refused\n\tat a.B`,
	},
	"Python in a REQ": {
		"Traceback" + strings.Repeat(`\n  File "a.py"\n    bill()`, 99) + `\nOSError: refused`,
		`Traceback\nOSError: refused\n  File "a.py"\n    bill()`,
	},
	"Ruby": {"no bill" + strings.Repeat("\n\tfrom a.rb:1", 99) + "\nrefused", `no bill\nrefused\n\tfrom a.rb`},
	"Node.js on Windows": {
		"Error" + strings.Repeat("\n    at C:\\node_modules\\a.js", 99) + "\n  [cause]: refused",
		`Error\n  [cause]: refused\n    at C:\node_modules`,
	},
	"a long query":    {`Get "/b?c=` + strings.Repeat("7", 9999) + `": refused`, `Get "/b?...": refused`},
	"a shorter query": {strings.Repeat("/b?"+strings.Repeat("7", longQuery-1)+" ", 3), "/b?777"},
	"no query":        {strings.Repeat("7", 999), "777"},
	"no frames":       {"amount\n  is no number\nat all\n" + strings.Repeat("ü", 999), `amount\n  is no number\nat all\nü`},
}

func TestLongErrorKeepsItsCause(t *testing.T) {
	for name, c := range longErrors {
		if got := BriefError(c.text); !strings.HasPrefix(got, c.begins) {
			t.Errorf("%s: got %s, want it to begin with %s", name, got, c.begins)
		}
	}
}

func TestCutErrorsAreRecognized(t *testing.T) {
	for text, want := range map[string]bool{
		"xx" + strings.Repeat("😀", 99):    true,
		strings.Repeat("x", MaxError):     true,
		"/a?" + strings.Repeat("x", 2000): true,
		strings.Repeat("x", MaxError-1):   false,
		"still waiting...":                false,
	} {
		if stored := BriefError(text); LooksCut(stored) != want {
			t.Errorf("%s should look cut: %t", stored, want)
		}
	}
}

func FuzzBriefError(f *testing.F) {
	for _, c := range longErrors {
		f.Add(c.text[:MaxError+9])
	}
	f.Add("a short error\n\tat a.B\nkeeps its order")
	f.Fuzz(func(t *testing.T, text string) {
		got := BriefError(text)
		if len(got) > MaxError || safetext.OneLine(got) != got || BriefError(got) != got {
			t.Errorf("%q became %q, which is not fit to be stored", text, got)
		}
		isLong, mayHaveQuery, mayHaveFrame := len(text) > MaxError, strings.Contains(text, "?"), strings.ContainsAny(text, " \t")
		if mayChange := isLong && (mayHaveQuery || mayHaveFrame); !mayChange && got != safetext.Brief(text, MaxError) {
			t.Errorf("%q became %q, although the rule does not apply", text, got)
		}
		if isLong && !mayHaveQuery && !IsCutError(got) {
			t.Errorf("%q became %q, which hides its cut", text, got)
		}
	})
}

func TestAnswersAnnouncesACodeOnlyAfterAMethod(t *testing.T) {
	for words, isCode := range map[string]bool{"POST answers": true, "GET answers": true, "grade answers": false, "answers": false} {
		if differ := WithoutIDs(words+" 400") != WithoutIDs(words+" 500"); differ != isCode {
			t.Errorf("%q should announce a code: %t", words, isCode)
		}
	}
}
