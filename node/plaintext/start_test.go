package plaintext

import (
	"strings"
	"testing"
)

func TestStartNamesOtherFormats(t *testing.T) {
	for head, want := range map[string]string{
		"":                                   "",
		"one\ntwo\r\n":                       "",
		"BZh is a word\n":                    "",
		"BZh91AY&SY\x11":                     "bzip2",
		"50%\r100%\n":                        "",
		"last line\r":                        "",
		"one\rtwo\r":                         "carriage return",
		"\xff\xfeo\x00n\x00e\x00\n\x00":      "UTF-16",
		"o\x00n\x00e\x00\n\x00":              "UTF-16",
		"\x1f\x8b\x08\x00\x00\x00\x00\x00\n": "gzip",
		"PK\x03\x04\x14":                     "zip archive",
	} {
		_, err := Start([]byte(head))
		if (want == "" && err != nil) || (want != "" && (err == nil || !strings.Contains(err.Error(), want))) {
			t.Errorf("%q: got %v, want %q", head, err, want)
		}
	}
	if skip, err := Start([]byte("\xef\xbb\xbf{}\n")); skip != 3 || err != nil {
		t.Errorf("a byte-order mark: got skip %d, %v, want 3", skip, err)
	}
}
