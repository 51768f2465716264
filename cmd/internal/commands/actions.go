package commands

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// actionTimeout is longer than a node's own timeout for an action, so that the command learns which node has failed.
const actionTimeout = 15 * time.Second

// planOf returns a function that previews the actions and sums up what they would take away, for a confirmation prompt.
func planOf(ctx context.Context, c *cluster.Cluster, actions ...admin.Action) func() (api.Plan, error) {
	return func() (all api.Plan, _ error) {
		for _, act := range actions {
			var r admin.Result
			if err := c.Do(ctx, "/actions/preview", act, &r); err != nil {
				return all, err
			}
			all.Add(r.Plan)
		}
		return all, nil
	}
}

// perform makes a change. An action for which no node has anything to do has an empty result.
func perform(ctx context.Context, c *cluster.Cluster, act admin.Action) (r admin.Result, _ error) {
	err := c.Do(ctx, "/actions", act, &r)
	if code, _ := cluster.Refused(err); err != nil && code != "NOTHING_TO_DO" {
		return r, err
	}
	return r, r.Err()
}

// explainStock returns ErrStock if the server does not know the requested path, and any other error unchanged.
func explainStock(err error) error {
	if code, _ := cluster.Refused(err); code == "NOT_FOUND" {
		return cluster.ErrStock
	}
	return err
}

// Repair is a change of the data directory of a stopped node.
type Repair struct {
	Kind     admin.Kind
	Name     string // of what it changes; may be empty
	DataPath string
	Question string
	Lost     api.Plan // beyond the plan of its kind
}

// Run asks for confirmation of a repair to a stopped node's data directory, calls change to make it, and records it in
// that node's event log.
func (r Repair) Run(ctx context.Context, review *cli.Review, std cli.Stdio, change func() error) error {
	if r.DataPath == "" {
		return cli.WrongUsage("--data-path is missing")
	}
	plan := r.Kind.Plan()
	plan.Add(r.Lost)
	std.Target = "the data directory " + r.DataPath
	approved, err := review.Approve(ctx, std, r.Question, func() (api.Plan, error) { return plan, nil })
	if !approved {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	e := admin.AuditEntry{
		Through: "a command", Action: admin.Action{Kind: r.Kind, Name: r.Name},
		Result: admin.Result{OK: true, Summary: "done while the node was stopped", Plan: plan},
	}
	for _, variable := range []string{"SUDO_USER", "USER", "USERNAME"} { // Windows has only the last
		e.Who = cmp.Or(e.Who, cli.LookupVariable(std.Environ, variable))
	}
	if err := admin.RecordStopped(nil, filepath.Join(r.DataPath, admin.EventFileName), e); err != nil {
		fmt.Fprintln(std.Err, "note: this is missing from the events:", err)
	}
	return nil
}
