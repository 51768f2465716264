// Package user implements "nsqmesh user", which edits the users file for the admin pages and the guarded HTTP APIs. Package access
// defines the file's format and checks credentials. A password is never taken from the command line, where all users of the host
// could see it.
package user

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/node/access"
)

const manual = `nsqmesh user edits the file that --auth-file names: the accounts for the admin
pages and, with --auth-guard-api, the HTTP APIs.

usage: nsqmesh user add --file=FILE NAME viewer|operator|admin
       nsqmesh user remove --file=FILE NAME     also the token of that name
       nsqmesh user list --file=FILE

add asks for the password, or reads it from the first line of standard input.
With --token it prints a token for a program, of which only a hash is stored.

A viewer has read-only access and cannot view messages. An operator can also
view messages, publish, pause, requeue and disconnect. An admin can also create,
delete, empty and tombstone. Adding a name again changes its role and password.
The first add creates the file, with a secret that signs sessions. Copy the file
to all nodes; they reload it when it changes.

    printf '%s\n' "$PASSWORD" |
        nsqmesh user add --file=/etc/nsqmesh/users anna admin

    nsqmesh user add --file=/etc/nsqmesh/users --token ci operator
    curl -H "Authorization: Bearer $TOKEN" \
        http://127.0.0.1:4171/api/v1/overview
`

// Command is nsqmesh user.
func Command() cli.Command {
	return cli.ToolCommand("user", "manage the users and tokens of the admin pages", manual, func(f *cli.Flags) cli.Run {
		t := &tool{}
		f.Add(&t.file, "file", "the users `file`")
		f.Add(&t.token, "token", "add a token for a program")
		f.Add(&t.noPassword, "no-password", "add a user who can log in only through a proxy")
		return t.run
	})
}

type tool struct {
	file              string
	token, noPassword bool
}

func (t *tool) run(ctx context.Context, words []string, std cli.Stdio) error {
	switch {
	case t.file == "":
		return cli.WrongUsage("--file is missing")
	case t.token && t.noPassword:
		return cli.WrongUsage("--token and --no-password cannot be combined")
	}
	switch words[0] {
	case "add":
		return t.add(ctx, words[1], words[2], std)
	case "remove":
		return cli.Done(std, access.Remove(t.file, words[1]), "removed %s", words[1])
	}
	return t.list(std)
}

func (t *tool) add(ctx context.Context, name, word string, std cli.Stdio) error {
	role, err := access.ParseRole(word)
	if err != nil {
		return cli.WrongUsage("%s: %v", word, err)
	}
	switch {
	case t.token:
		return access.AddToken(t.file, name, role, func(token string) error {
			// A token that was not printed is not stored.
			return std.Show(map[string]string{"name": name, "role": word, "token": token}, func(std cli.Stdio) { fmt.Fprintln(std.Out, token) })
		})
	case t.noPassword:
		return cli.Done(std, access.AddUser(t.file, name, role, ""), "added %s as %s", name, role)
	}
	password, err := askPassword(ctx, name, std)
	if err != nil {
		return err
	}
	if password == "" {
		return access.ErrPasswordLength
	}
	return cli.Done(std, access.AddUser(t.file, name, role, password), "added %s as %s", name, role)
}

func (t *tool) list(std cli.Stdio) error {
	users, err := access.OpenUsers(t.file, slog.New(slog.DiscardHandler)) // it is read once
	if err != nil {
		return err
	}
	rows := []row{}
	for _, a := range users.List() {
		kind := "password"
		switch {
		case a.Token:
			kind = "token"
		case a.Passwordless():
			kind = "proxy"
		}
		rows = append(rows, row{a.Name, a.Role.String(), kind})
	}
	return std.Show(rows, func(std cli.Stdio) {
		for _, r := range rows {
			fmt.Fprintf(std.Out, "%-24s %-9s %s\n", r.Name, r.Role, r.Login)
		}
	})
}

// row is a user or a token in a list.
type row struct {
	Name  string `json:"name"`
	Role  string `json:"role"`
	Login string `json:"login"` // by password, token or proxy
}
