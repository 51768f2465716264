package user

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// changeFile makes a change in a users file. token is that of a new account, if it has one.
func changeFile(path string, c api.UserChange, token string, std cli.Stdio) error {
	role, grants, err := access.ParseRights(c.Role, c.Grants)
	switch {
	case err != nil:
		return err
	case c.Verb == api.DeleteUser:
		return cli.Done(std, access.Remove(path, c.Name), "removed %s", c.Name)
	case c.Verb == api.SetUser:
		return cli.Done(std, access.SetRights(path, c.Name, role, grants...), "set %s to %s", c.Name, c.Rights())
	}
	a, err := access.NewAccount(c.Name, access.Login{Way: c.Login, Hash: c.Hash}, role, grants...)
	if err != nil {
		return err
	}
	replaced, err := access.Add(path, a, func() error { // a token that was not printed is not stored
		if token == "" {
			return nil
		}
		return std.Show(map[string]string{"name": c.Name, "role": c.Role, "token": token}, func(std cli.Stdio) { fmt.Fprintln(std.Out, token) })
	})
	if err != nil {
		return err
	}
	if replaced && c.Verb != api.ReplaceUser { // no error, because scripts change tokens this way
		fmt.Fprintf(std.Err, "warning: %s existed and is replaced: the old login and rights have ended\n", c.Name)
	}
	if token != "" {
		return nil
	}
	return cli.Done(std, nil, "added %s as %s", c.Name, c.Rights())
}

func readFile(path string) ([]api.User, error) {
	users, err := access.OpenUsers(path, slog.New(slog.DiscardHandler)) // it is read once
	if err != nil {
		return nil, err
	}
	return cli.Map(users.List(), (*access.Account).Describe), nil
}

func listFile(path string, std cli.Stdio) error {
	rows, err := readFile(path)
	if err != nil {
		return err
	}
	return std.Show(rows, func(std cli.Stdio) {
		for _, r := range rows {
			line := fmt.Sprintf("%-24s %-9s %-9s %s", r.Name, roleCell(r), r.Login, strings.Join(r.Grants, " "))
			fmt.Fprintln(std.Out, strings.TrimSpace(line))
		}
	})
}
