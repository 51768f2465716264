package access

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
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(good)
	var log bytes.Buffer
	u, err := OpenUsers(file, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	look := func() []*Account {
		u.nextReload.Store(0)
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
		if told := log.String(); !strings.Contains(told, step.tells) || strings.Count(told, "level=") > 1 || (step.tells == "" && told != "") {
			t.Errorf("logged %q, want %q once", told, step.tells)
		}
	}
}

func TestUsersFile(t *testing.T) {
	secret := "secret " + strings.Repeat("x", 32) + "\n"
	for name, c := range map[string]struct{ text, fault string }{
		"every kind of line":      {"# c\n\n" + secret + "user a viewer -\ntoken a admin x\n", ""},
		"no secret":               {"user a viewer -\n", "no secret"},
		"a short secret":          {"secret x\n", "line 1"},
		"an unknown role":         {secret + "user a root -\n", "line 2: a role must be"},
		"a line of few words":     {secret + "user a\n", "line 2: expected"},
		"from Windows":            {"\ufeff" + strings.ReplaceAll(secret+"user a viewer -\n", "\n", "\r\n"), ""},
		"as UTF-16":               {"\xff\xfe" + strings.Join(strings.Split(secret, ""), "\x00") + "\x00", ""},
		"this format":             {"# nsqmesh users, format 1\n" + secret, ""},
		"a newer format":          {"# nsqmesh users, format 4\n" + secret, "format 4, this release reads up to 3"},
		"with CR line ends":       {"# nsqmesh users, format 1\r" + strings.ReplaceAll(secret, "\n", "\r"), "carriage return"},
		"without line ends":       {"# nsqmesh users, format 1 " + secret, "must be a number"},
		"with grants":             {secret + "token a nobody x publish=in* consume=out*:a\n", ""},
		"without any right":       {secret + "token a nobody x\n", "a role must be"},
		"an unknown grant":        {secret + "token a viewer x " + secret[7:], "a grant must be"},
		"an empty pattern":        {secret + "token a viewer x consume=\n", "must be a name"},
		"an empty channel":        {secret + "token a viewer x consume=a:\n", "must be a name"},
		"publishing to a channel": {secret + "token a viewer x publish=a:b\n", "without a channel"},
		"a very long line":        {secret + "# " + strings.Repeat("x", 100_000) + "\nuser a root -\n", "line 3"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "users")
			os.WriteFile(path, []byte(c.text), 0o600)
			_, err := OpenUsers(path, slog.New(slog.DiscardHandler))
			if (err == nil) != (c.fault == "") || (err != nil && !strings.Contains(err.Error(), c.fault)) {
				t.Errorf("got error %v", err)
			}
			if err != nil && strings.Contains(err.Error(), "xxxx") {
				t.Errorf("the error shows the secret: %v", err)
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

func TestSessionsEnd(t *testing.T) {
	users, _ := testUsers(t)
	now := time.Now()
	value := users.ByName("anna").Session(now.Add(time.Hour))
	if users.BySession(value, now.Add(2*time.Hour)) != nil {
		t.Error("a session does not expire")
	}
	if a := users.BySession(value, now); a == nil || a.Name != "anna" {
		t.Error("a valid session is rejected")
	}
	if err := AddUser(users.path, "anna", Admin, "another-password"); err != nil {
		t.Fatal(err)
	}
	users.Reload()
	if users.BySession(value, now) != nil {
		t.Error("a session outlives the password")
	}
	if err := Remove(users.path, "anna"); err != nil {
		t.Fatal(err)
	}
	if err := Remove(users.path, "anna"); err != ErrNoUser {
		t.Errorf("removing an unknown user: %v", err)
	}
}

// testUsers returns a file with the admin anna, who has no password, and the token of billing.
func testUsers(t *testing.T) (users *Users, token string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "users")
	publishes, _ := ParseGrant("publish", "invoices*")
	consumes, _ := ParseGrant("consume", "orders*:billing")
	err := errors.Join(AddUser(path, "anna", Admin, ""),
		AddToken(path, "billing", Nobody, func(made string) error { token = made; return nil }, publishes, consumes))
	if err == nil {
		users, err = OpenUsers(path, slog.New(slog.DiscardHandler))
	}
	if err != nil {
		t.Fatal(err)
	}
	return users, token
}

func TestOnlyGrantsRaiseTheFormat(t *testing.T) {
	users, token := testUsers(t)
	hasFormat := func(format string) {
		t.Helper()
		if text, err := os.ReadFile(users.path); err != nil || !strings.HasPrefix(string(text), usersHead+format+"\n") {
			t.Errorf("the file is %q, %v; want format %s", text, err, format)
		}
	}
	hasFormat("2")
	if err := SetRights(users.path, "billing", Viewer); err != nil {
		t.Fatal(err)
	}
	hasFormat("1")
	users.Reload()
	if a := users.ByToken(token); a == nil || !a.Sees("") || a.May(Need{Rights: Publish, Topic: "invoices"}) {
		t.Errorf("the token now belongs to %+v", a)
	}
}

func FuzzParseUsers(f *testing.F) {
	f.Add("secret " + strings.Repeat("s", 32) + "\ntoken a nobody x publish=a* consume=b:c\nuser b admin -\n")
	f.Fuzz(func(t *testing.T, text string) {
		file, err := parseUsers([]byte(text))
		if err != nil {
			return
		}
		for _, a := range file.accounts {
			if again := accountOf(a.line()); again == nil || again.line() != a.line() || a.Count() == 0 {
				t.Errorf("%q does not survive being written", a.line())
			}
		}
	})
}
