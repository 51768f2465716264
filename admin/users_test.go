package admin

import (
	"bytes"
	"errors"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestUsersReloadFailureIsLoggedOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	good := "secret " + strings.Repeat("s", 40) + "\nuser anna admin -\n"
	at := time.Now()
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		at = at.Add(time.Second)
		if err := os.Chtimes(file, at, at); err != nil {
			t.Fatal(err)
		}
	}
	write(good)
	var log bytes.Buffer
	u, err := OpenUsers(file, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	look := func() []Account {
		u.mu.Lock()
		u.read = time.Time{} // long ago
		u.mu.Unlock()
		return u.List()
	}
	for _, step := range []struct {
		change func()
		tells  string // expected in the log since the previous step, after two reads
	}{
		{func() {}, ""},
		{func() { write("nonsense\n") }, `level=ERROR msg="failed to read users, keeping the old ones"`},
		{func() { _ = os.Remove(file) }, "no such file"},
		{func() { write(good) }, `level=INFO msg="users file reloaded"`},
	} {
		step.change()
		log.Reset()
		for range 2 {
			if all := look(); len(all) != 1 || all[0].Name != "anna" {
				t.Errorf("the users are %v", all)
			}
		}
		if told := log.String(); !strings.Contains(told, step.tells) || strings.Count(told, "level=") > 1 || step.tells == "" && told != "" {
			t.Errorf("logged %q, want %q once", told, step.tells)
		}
	}
}

func TestUsersFile(t *testing.T) {
	secret := "secret " + strings.Repeat("x", 32) + "\n"
	for name, c := range map[string]struct{ text, fault string }{
		"every kind of line":  {"# c\n\n" + secret + "user a viewer -\ntoken a admin x\n", ""},
		"no secret":           {"user a viewer -\n", "no secret"},
		"a short secret":      {"secret x\n", "line 1"},
		"an unknown role":     {secret + "user a root -\n", "line 2: a role must be"},
		"a line of few words": {secret + "user a\n", "line 2: expected"},
		"from Windows":        {"\ufeff" + strings.ReplaceAll(secret+"user a viewer -\n", "\n", "\r\n"), ""},
		"as UTF-16":           {"s\x00e\x00", "save it as UTF-8"},
		"this format":         {"# nsqmesh users, format 1\n" + secret, ""},
		"a newer format":      {"# nsqmesh users, format 2\n" + secret, "format 2, which a newer nsqmesh wrote"},
		"a very long line":    {secret + "# " + strings.Repeat("x", 100_000) + "\nuser a root -\n", "line 3"},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := parseUsers([]byte(c.text))
			if (err == nil) != (c.fault == "") || err != nil && !strings.Contains(err.Error(), c.fault) {
				t.Errorf("got error %v", err)
			}
		})
	}
	file := filepath.Join(t.TempDir(), "users")
	for _, err := range []error{AddUser(file, "a b", Viewer, "long enough"), AddUser(file, "", Viewer, ""), AddUser(file, url.PathEscape("a|b"), Viewer, "")} {
		if err != ErrBadName {
			t.Errorf("bad name: got %v", err)
		}
	}
	if err := AddUser(file, "a", Viewer, "short"); err != ErrPasswordLength {
		t.Errorf("short password: got %v", err)
	}
}

func TestEditingUsersKeepsTheRestOfTheFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	holds := func(want string) {
		t.Helper()
		if b, err := os.ReadFile(file); err != nil || string(b) != want {
			t.Errorf("the file is %q, %v, want %q", b, err, want)
		}
	}
	secret := "secret " + strings.Repeat("s", 40)
	write("\ufeffuser anna admin -\r\n# the night shift\r\n" + secret + "\r\nuser bert viewer -")
	if err := AddUser(file, "anna", Operator, ""); err != nil {
		t.Fatal(err)
	}
	holds("# the night shift\n" + secret + "\nuser bert viewer -\nuser anna operator -\n")
	if err := Remove(file, "bert"); err != nil {
		t.Fatal(err)
	}
	holds("# the night shift\n" + secret + "\nuser anna operator -\n")

	full := errors.New("no space left")
	if err := AddToken(file, "ci", Viewer, func(string) error { return full }); err != full {
		t.Errorf("token that could not be shown: got %v", err)
	}
	holds("# the night shift\n" + secret + "\nuser anna operator -\n")

	newer := "# nsqmesh users, format 9\n" + secret + "\n"
	write(newer)
	if AddUser(file, "eve", Viewer, "") == nil || Remove(file, "anna") == nil {
		t.Error("a newer file was edited")
	}
	holds(newer)
}
