package user

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func TestUser(t *testing.T) {
	file := "--file=" + filepath.Join(t.TempDir(), "users")
	for _, c := range []struct {
		says  string // for the test's log
		args  []string
		input string
		exit  int
		out   string
	}{
		{"a user with a password", []string{"create", file, "anna", "admin"}, "secret12345\n", cli.ExitOK, ""},
		{"a password too short", []string{"create", file, "eve", "admin"}, "short\n", cli.ExitFault, ""},
		{"no password at all", []string{"create", file, "eve", "admin"}, "", cli.ExitFault, ""},
		{"an unknown role", []string{"create", file, "eve", "root"}, "secret12345\n", cli.ExitUsage, ""},
		{"a token", []string{"create", file, "--token", "ci", "viewer"}, "", cli.ExitOK, "nsq_"},
		{"a user of a proxy", []string{"create", file, "--no-password", "bob", "operator"}, "", cli.ExitOK, ""},
		{"all of them", []string{"list", file}, "", cli.ExitOK, "anna                     admin     password\nci                       viewer    token\nbob                      operator  proxy\n"},
		{"remove a token", []string{"delete", file, "ci"}, "", cli.ExitOK, ""},
		{"remove an unknown name", []string{"delete", file, "ci"}, "", cli.ExitFault, ""},
		{"a token with grants", []string{"create", file, "--token", "billing", "--publish=in*", "--consume=out*:billing"}, "", cli.ExitOK, "nsq_"},
		{"a grant with a bad pattern", []string{"create", file, "--token", "eve", "--publish=a b"}, "", cli.ExitUsage, ""},
		{"other rights", []string{"set", file, "billing", "viewer", "--manage=out*"}, "", cli.ExitOK, "set billing to viewer manage=out*\n"},
		{"rights of an unknown name", []string{"set", file, "eve", "admin"}, "", cli.ExitFault, ""},
		{"remove that token", []string{"delete", file, "billing"}, "", cli.ExitOK, ""},
		{"nothing to do", []string{file}, "", cli.ExitUsage, ""},
		{"no file", []string{"list", "--file="}, "", cli.ExitUsage, ""},
		{"neither a role nor a grant", []string{"create", file, "anna"}, "", cli.ExitUsage, ""},
	} {
		var out, errs bytes.Buffer
		exit := Command().Run(c.args, cli.Stdio{In: strings.NewReader(c.input), Out: &out, Err: &errs})
		if exit != c.exit || !strings.HasPrefix(out.String(), c.out) {
			t.Errorf("%s: exit %d, %q, %s", c.says, exit, out.String(), errs.String())
		}
	}
	users, err := access.OpenUsers(strings.TrimPrefix(file, "--file="), slog.New(slog.DiscardHandler))
	if err != nil || len(users.List()) != 2 {
		t.Errorf("got users %v, %v, want 2", users.List(), err)
	}
}

func TestSecretsThatCannotBeShownAreNotStored(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skip("no full device here: ", err)
	}
	defer full.Close()
	file := filepath.Join(t.TempDir(), "users")
	if err := access.AddUser(file, "bob", access.Viewer, ""); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"create", "--file=" + file, "--token", "ci", "viewer"}, {"list", "--file=" + file}} {
		if exit := Command().Run(args, cli.Stdio{Out: full, Err: io.Discard}); exit != cli.ExitFault {
			t.Errorf("%v: got status %d, want 1", args, exit)
		}
	}
	users, err := access.OpenUsers(file, slog.New(slog.DiscardHandler))
	if err != nil || len(users.List()) != 1 {
		t.Errorf("got users %v, %v, want only bob", users.List(), err)
	}
}

func TestAUserOfTheFileIsNotReplacedSilently(t *testing.T) {
	create := []string{"create", "--file=" + filepath.Join(t.TempDir(), "users"), "--token", "ci", "viewer"}
	for i, args := range [][]string{create, create, append(create, "--replace")} {
		var errs bytes.Buffer
		exit := Command().Run(args, cli.Stdio{Out: io.Discard, Err: &errs})
		if warned := strings.Contains(errs.String(), "ci existed"); exit != cli.ExitOK || warned != (i == 1) {
			t.Errorf("call %d: exit %d, %q", i+1, exit, errs.String())
		}
	}
}

func TestSetNamesWhatItRemoves(t *testing.T) {
	file := "--file=" + filepath.Join(t.TempDir(), "users")
	for _, step := range [][2]string{
		{"create --token shop viewer --publish=a", ""},
		{"set shop operator --publish=a --consume=a/c", ""},
		{"set shop --publish=a", "warning: shop loses consume=a:c, the role operator, and then has publish=a\n"},
	} {
		var out, errs bytes.Buffer
		exit := Command().Run(append(strings.Fields(step[0]), file), cli.Stdio{Out: &out, Err: &errs})
		if exit != cli.ExitOK || errs.String() != step[1] {
			t.Errorf("%s: got status %d and %q, want %q", step[0], exit, &errs, step[1])
		}
	}
}
