// Package user implements "nsqmesh user", which edits the users file of a mesh. Package access
// defines the file's format and checks credentials. A password is never taken from the command line, where all users of the host
// could see it.
//
// This package is a part of the program and may change.
package user

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/node/access"
)

const manual = `nsqmesh user edits the file that --auth-file names: who may do what on the admin
pages and, with --auth-clients, on every port.

usage: nsqmesh user add --file=FILE NAME [viewer|operator|admin]
       nsqmesh user set --file=FILE NAME [viewer|operator|admin]
       nsqmesh user remove --file=FILE NAME     also the token of that name
       nsqmesh user list --file=FILE

add asks for the password, or reads it from the first line of standard input.
With --token it prints a token for a program, of which only a hash is stored.
set replaces role, grants and limit, and keeps the password or token.

A role is for all topics. A viewer has read-only access and cannot view
messages. An operator can also view messages, publish, pause, requeue and
disconnect. An admin can do everything. A grant is for the topics that match a
pattern, in which * stands for any characters. An account needs one of the two.

The first add creates the file, with a secret that signs sessions. Copy the file
to all nodes; they reload it when it changes.

    printf '%s\n' "$PASSWORD" |
        nsqmesh user add --file=/etc/nsqmesh/users anna admin

    nsqmesh user add --file=/etc/nsqmesh/users --token billing \
        --publish='invoices*' --consume='orders*:billing'
`

// Command is nsqmesh user.
func Command() cli.Command {
	return cli.ToolCommand("user", "manage users, tokens and their rights", manual, func(f *cli.Flags) cli.Run {
		t := &tool{}
		f.Add(&t.file, "file", "the users `file`")
		f.Add(&t.token, "token", "add a token for a program")
		f.Add(&t.noPassword, "no-password", "add a user who can log in only through a proxy or with a certificate")
		f.Add(&t.view, "view", "grant the names and numbers of the topics that match a `pattern`; repeat for more")
		f.Add(&t.publish, "publish", "grant publishing to the topics that match a `pattern`; repeat for more")
		f.Add(&t.consume, "consume", "grant consuming and viewing messages, for a `pattern` TOPIC or TOPIC:CHANNEL; repeat for more")
		f.Add(&t.manage, "manage", "grant all that an admin can do to topics and channels, for a `pattern` TOPIC or TOPIC:CHANNEL; repeat for more")
		f.Add(&t.connections, access.MaxConnections, "limit the `connections` that the account has to each node, by TCP and HTTP together; 0 is no limit")
		return t.run
	})
}

type tool struct {
	file              string
	token, noPassword bool
	connections       int

	view, publish, consume, manage []string
}

func (t *tool) run(ctx context.Context, words []string, std cli.Stdio) error {
	switch {
	case t.file == "":
		return cli.WrongUsage("--file is missing")
	case t.token && t.noPassword:
		return cli.WrongUsage("--token and --no-password cannot be combined")
	}
	switch words[0] {
	case "remove":
		return cli.Done(std, access.Remove(t.file, words[1]), "removed %s", words[1])
	case "list":
		return t.list(std)
	}
	a, err := t.account(words[1], words[2:])
	switch {
	case err != nil:
		return err
	case words[0] == "set":
		return cli.Done(std, access.SetRights(t.file, a.Name, a.Role, a.Grants...), "set %s to %s", a.Name, rights(a))
	}
	return t.add(ctx, a, std)
}

// account returns the name and the rights that the command line gives.
func (t *tool) account(name string, role []string) (a *access.Account, err error) {
	a = &access.Account{Principal: access.Principal{Name: name}}
	if len(role) > 0 {
		if a.Role, err = access.ParseRole(role[0]); err != nil {
			return nil, cli.WrongUsage("%s: %v", role[0], err)
		}
	}
	for _, given := range []struct {
		kind     string
		patterns []string
	}{{"view", t.view}, {"publish", t.publish}, {"consume", t.consume}, {"manage", t.manage}} {
		for _, pattern := range given.patterns {
			g, err := access.ParseGrant(given.kind, pattern)
			if err != nil {
				return nil, cli.WrongUsage("--%s=%s: %v", given.kind, pattern, err)
			}
			a.Grants = append(a.Grants, g)
		}
	}
	if rights(a) == "" {
		return nil, cli.WrongUsage("give %s a role, or grants with --view, --publish, --consume or --manage", name)
	}
	if t.connections != 0 {
		limit, err := access.ParseGrant(access.MaxConnections, strconv.Itoa(t.connections))
		if err != nil {
			return nil, cli.WrongUsage("--%v", err)
		}
		a.Grants = append(a.Grants, limit)
	}
	return a, nil
}

// rights returns the role and the grants in words.
func rights(a *access.Account) string {
	words := grants(a)
	if a.Role != access.Nobody {
		words = slices.Insert(words, 0, a.Role.String())
	}
	return strings.Join(words, " ")
}

func grants(a *access.Account) (words []string) {
	for _, g := range a.Grants {
		words = append(words, g.String())
	}
	return words
}

func (t *tool) add(ctx context.Context, a *access.Account, std cli.Stdio) (err error) {
	if t.token {
		return access.AddToken(t.file, a.Name, a.Role, func(token string) error {
			// A token that was not printed is not stored.
			return std.Show(map[string]string{"name": a.Name, "role": a.Role.String(), "token": token}, func(std cli.Stdio) { fmt.Fprintln(std.Out, token) })
		}, a.Grants...)
	}
	password := ""
	if !t.noPassword {
		if password, err = askPassword(ctx, a.Name, std); err != nil {
			return err
		}
		if password == "" {
			return access.ErrPasswordLength
		}
	}
	return cli.Done(std, access.AddUser(t.file, a.Name, a.Role, password, a.Grants...), "added %s as %s", a.Name, rights(a))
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
		rows = append(rows, row{a.Name, a.Role.String(), kind, grants(a)})
	}
	return std.Show(rows, func(std cli.Stdio) {
		for _, r := range rows {
			line := fmt.Sprintf("%-24s %-9s %-9s %s", r.Name, r.Role, r.Login, strings.Join(r.Grants, " "))
			fmt.Fprintln(std.Out, strings.TrimSpace(line))
		}
	})
}

// row is a user or a token in a list.
type row struct {
	Name  string `json:"name"`
	Role  string `json:"role"`
	Login string `json:"login"` // by password, token or proxy

	Grants []string `json:"grants,omitempty"`
}
