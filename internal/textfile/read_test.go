package textfile

import (
	"errors"
	"io"
	"strings"
	"testing"
)

func TestTextIsReadAsItWasTyped(t *testing.T) {
	for saved, want := range map[string]string{
		"":                            "",
		"a":                           "a",
		"\xff\xfe":                    "",
		"\ufeffaü\r\n":                "aü\r\n",
		"\xff\xfea\x00\xfc\x00\n\x00": "aü\n",
		"\xfe\xff\x00a\x00\xfc\x00\n": "aü\n",
		"50%\r100%\n":                 "50%\r100%\n",
		"last line\r":                 "last line\r",
	} {
		if got, err := Read(strings.NewReader(saved)); string(got) != want || err != nil {
			t.Errorf("%q: got %q, %v, want %q", saved, got, err, want)
		}
	}
}

func TestWhatHasNoLinesIsRefusedWithItsCause(t *testing.T) {
	for saved, want := range map[string]string{
		"one\rtwo\r": "carriage return", "o\x00n\x00e\x00\n\x00": "UTF-16", "\x1f\x8b\x08\x00\x00\x00\x00\x00\n": "compressed",
	} {
		if _, err := Read(strings.NewReader(saved)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", saved, err, want)
		}
	}
}

func TestWhatATextShowsBeatsWhatIsAssumed(t *testing.T) {
	for _, saved := range []string{"a\xfc", "\ufeffaü", "\xff\xfea\x00\xfc\x00"} {
		text, err := NewReader(strings.NewReader(saved), Windows1252)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := io.ReadAll(text); string(got) != "aü" {
			t.Errorf("%q: got %q", saved, got)
		}
	}
}

type endless string

func (e endless) Read(p []byte) (int, error) { return copy(p, strings.Repeat(string(e), len(p))), nil }

func TestEndlessInputIsRefused(t *testing.T) {
	if _, err := Read(endless("x")); !errors.Is(err, ErrTooLong) {
		t.Errorf("letters: %v", err)
	}
	if _, err := Read(endless("\x00")); err == nil || !strings.Contains(err.Error(), "zero bytes") {
		t.Errorf("zeros: %v", err)
	}
}
