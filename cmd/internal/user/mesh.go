package user

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// changeMesh changes a user on all nodes, through one of them. A new token is only printed; the nodes get its hash.
func changeMesh(ctx context.Context, mesh *cluster.Cluster, c api.UserChange, token string, std cli.Stdio) error {
	result := struct {
		api.UserChanged
		Token string `json:"token,omitempty"`
	}{Token: token}
	if err := mesh.Do(ctx, "/users", c, &result.UserChanged); err != nil {
		return err
	}
	err := std.Show(result, func(std cli.Stdio) {
		report := std.Out
		if token != "" {
			fmt.Fprintln(std.Out, token)
			report = std.Err // standard output gets only the token
		}
		fmt.Fprintln(report, result.Done, "on", cli.Plural(int64(result.Nodes), "node"))
	})
	if err != nil && token != "" {
		return fmt.Errorf("print the token: %w; create %s again with --replace", err, c.Name)
	}
	for _, m := range result.Missing {
		if m.Down {
			fmt.Fprintln(std.Err, "warning:", m.Node, m.Reason)
		} else {
			err = errors.Join(err, cli.Incomplete("%s %s", m.Node, m.Reason))
		}
	}
	return err
}

func listMesh(ctx context.Context, mesh *cluster.Cluster, std cli.Stdio) error {
	var list api.Users
	if err := mesh.View(ctx, "/users", nil, &list); err != nil {
		return err
	}
	table := &cli.Table{Head: []string{"NAME", "ROLE", "LOGIN", "FROM", "GRANTS"}}
	for _, u := range list.Users {
		table.Add(u.Name, roleCell(u.User), u.Login, u.Source, strings.Join(u.Grants, " "))
	}
	cli.PrintLines(std.Err, "warning: ", list.Notes)
	return table.Show(std, list, "no users")
}
