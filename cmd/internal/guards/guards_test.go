package guards

import (
	"crypto/x509"
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestCompare(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	users := func(digest string) Note { return Note{Settings: map[string]string{Users: digest}} }
	lives := func(from, until int) Note {
		cert := &x509.Certificate{NotBefore: now.AddDate(0, 0, from), NotAfter: now.AddDate(0, 0, until)}
		return Note{Expiry: map[string]Expiry{"tls-cert": ExpiryOf(cert)}}
	}
	for name, c := range map[string]struct {
		notes []Note
		want  string
	}{
		"equal nodes":                   {[]Note{users("a"), users("a")}, ""},
		"a setting that does not apply": {[]Note{users("a"), {}}, ""},
		"one among a thousand": {append(slices.Repeat([]Note{users("b")}, 999), users("a")),
			"[n999] nodes differ in the users (--auth-file): b on n0, n1, n10, n100 and 995 more; a on n999"},
		"a broken file":            {[]Note{{Unreadable: []string{"tls-cert"}}}, "[n0] n0 failed to reload --tls-cert, so the old contents are still in force"},
		"time enough":              {[]Note{lives(-300, 15), lives(-2, 1)}, ""},
		"certificates expire":      {[]Note{lives(-300, 13), lives(-9, 1)}, "[n0 n1] a certificate of --tls-cert expires at 2030-01-02 00:00 UTC, on n0, n1"},
		"one has expired":          {[]Note{lives(-9, -1)}, "[n0] a certificate of --tls-cert expired at 2029-12-31 00:00 UTC, on n0"},
		"a lone node has no links": {[]Note{{PlainLinks: true}}, ""},
		"plain links":              {[]Note{{PlainLinks: true}, {}}, "[n0] clients of n0 must use TLS, but messages travel between nodes without it"},
	} {
		nodes, got := nodesBy{}, ""
		for i, n := range c.notes {
			nodes.add(n.Encode(), []string{fmt.Sprint("n", i)})
		}
		for _, w := range Compare(nodes, now) {
			got += fmt.Sprint(w.Nodes, " ", w.Text)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

const storedNote = `{"settings":{"auth-file":"a"},"expiry":{"tls-cert":{"at":2,"warn":1}},"unreadable":["auth-file"],"plain_links":true}`

func TestNotesKeepTheirFormat(t *testing.T) {
	if got := decode(storedNote).Encode(); got != storedNote {
		t.Errorf("got %s", got)
	}
}

func FuzzNotes(f *testing.F) {
	f.Add(storedNote)
	f.Fuzz(func(t *testing.T, text string) {
		for _, w := range Compare(nodesBy{storedNote: {"a"}, text: {"b"}}, time.Now()) {
			if len(w.Nodes) == 0 {
				t.Errorf("%q names no node", w.Text)
			}
		}
	})
}

func TestNodeHasNoLoginsOnlyIfItSaysSo(t *testing.T) {
	for note, want := range map[string]bool{
		`{"settings":{"auth-file":"not set","auth-http-address":"not set"}}`: true,
		`{"settings":{"auth-file":"not set","auth-http-address":"set"}}`:     false,
		`{"settings":{"auth-file":"a","auth-http-address":"not set"}}`:       false,
		``: false,
	} {
		if HasNoLogins(note) != want {
			t.Errorf("%s: want %v", note, want)
		}
	}
}
