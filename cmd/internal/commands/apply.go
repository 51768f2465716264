package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/tomlfile"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/textfile"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const applyManual = `nsqmesh apply gives the mesh the policies, topics and channels of a file. It
checks the whole file first, and asks at a terminal if anything would be lost.
If it makes topics safer, it returns when their stored messages have moved.

usage: nsqmesh apply FILE    - is standard input

    nsqmesh apply mesh.toml --preview
        ends with 0 if nothing would change, 3 if something would, 1 on errors

    nsqmesh apply mesh.toml --prune
        also remove the settings, policies, topics and channels that the file
        does not have, except ephemeral names, its dead-letter topics, the
        results of tasks, and topics and channels that have a consumer, with
        their policies; while a permanent node is down, all that may have
        messages stay too

nsqmesh export writes such a file, and nsqmesh policy --help has the settings.
--prune needs [end] at the bottom, which shows that the file is whole.

    [policy."orders*"]
    replicas = 3

    [topic.orders]
    channels = ["billing", "mail"]

    [end]
`

// Apply returns the command that applies the file of a mesh.
func Apply() cli.Command {
	return cli.ToolCommand("apply", "make the mesh match such a file", applyManual, func(f *cli.Flags) cli.Run {
		t := &applyTool{review: cli.NewReview(f)}
		f.Add(&t.prune, "prune", "remove what the file does not have")
		return cluster.NewFlags().WithTimeout(2 * time.Minute).Add(f).With(t.run)
	})
}

type applyTool struct {
	review *cli.Review
	prune  bool
}

// applied is the result for --json.
type applied struct {
	admin.Rollout
	Done int `json:"done"` // of the actions
}

// run shows how the mesh differs from a file, and makes it match after confirmation. If that raises durability or
// replicas, it waits until the stored messages have them.
func (t *applyTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	t.review.InputIsData = words[0] == "-" || words[0] == "/dev/stdin"
	r, err := t.plan(ctx, c, words[0], std.In)
	if err != nil {
		return err
	}
	if !std.JSON {
		printDifferences(std.Out, r.Comparison)
	}
	noteUnmatched(ctx, c, r.Comparison, std)
	changes := admin.Plural(int64(len(r.Policies)+len(r.Create)+len(r.Delete)), "change")
	show := func(done int, verdict string, warnings ...string) error {
		return std.Show(applied{r, done}, func(std cli.Stdio) {
			cli.PrintLines(std.Out, "warning: ", warnings)
			fmt.Fprintln(std.Out, verdict)
		})
	}
	switch {
	case len(r.Actions) == 0:
		return show(0, "nothing to change")
	case t.review.Preview:
		return cmp.Or(show(0, "would make "+changes, r.Plan.Warnings()...), cli.ErrWouldChange)
	}
	if err := t.review.Ask(ctx, std, "Make "+changes+"?", r.Plan.Warnings()); err != nil {
		return err
	}
	// A node runs all actions, so that a topic that they pause is unpaused even if this process is killed.
	var p admin.Progress
	if err := c.Do(ctx, "/definition/apply", r.Actions, &p); err != nil {
		return fmt.Errorf("%w; applying the file again does the rest", err)
	}
	if p.Failure != "" {
		stopped := fmt.Sprintf("stopped after %d of %d steps; applying the file again does the rest", p.Done, len(r.Actions))
		_ = show(p.Done, stopped) // the failure matters more than an error in printing
		return errors.New(p.Failure)
	}
	var raised []string
	for _, change := range r.Policies {
		if mayRaise(change) {
			raised = append(raised, change.Pattern)
		}
	}
	if err := show(p.Done, "made "+changes); err != nil || len(raised) == 0 {
		return err
	}
	return awaitSafety(ctx, c, std, raised...)
}

// plan reads a file of policies, topics and channels, and asks a node for the actions that would make the mesh match
// it.
func (t *applyTool) plan(ctx context.Context, c *cluster.Cluster, path string, in io.Reader) (r admin.Rollout, err error) {
	file, err := cli.Interruptibly(ctx, func() (*tomlfile.Mesh, error) { return readMeshFile(path, in) })
	if err != nil {
		return r, err
	}
	if t.prune && !file.Whole {
		return r, file.Explain([]api.Problem{{Text: "it may have been cut short: --prune needs [end] as its last line"}})
	}
	if err := c.Do(ctx, "/definition/plan", api.Wanted{Definition: file.Definition, Prune: t.prune}, &r); err != nil {
		return r, explainStock(err)
	}
	return r, file.Explain(r.Problems)
}

func readMeshFile(path string, in io.Reader) (_ *tomlfile.Mesh, err error) {
	var text []byte
	if path == "-" {
		path = "standard input"
		text, err = textfile.Read(in)
	} else {
		text, err = textfile.ReadFile(path)
	}
	if err != nil {
		return nil, err
	}
	return tomlfile.ParseMesh(path, string(text))
}

const maxKeptShown = 10

// printDifferences prints what applying a file would change, and what the mesh keeps although the file lacks it.
func printDifferences(w io.Writer, c api.Comparison) {
	kept := c.Kept
	if len(kept) > maxKeptShown {
		kept = append(kept[:maxKeptShown:maxKeptShown], fmt.Sprintf("%d more", len(kept)-maxKeptShown))
	}
	cli.PrintLines(w, "", cli.Map(c.Policies, policyDifference))
	cli.PrintLines(w, "+ ", c.Create)
	cli.PrintLines(w, "- ", c.Delete)
	cli.PrintLines(w, "note: ", c.Plan.Notes)
	cli.PrintLines(w, "note: only --prune removes ", kept)
	cli.PrintLines(w, "note: the mesh may have more than was compared: ", c.Gaps)
}

func policyDifference(p api.PolicyChange) string {
	switch {
	case len(p.Before) == 0:
		return fmt.Sprintf("+ policy %s: %v", p.Pattern, policy.Policy(p.After))
	case len(p.After) == 0:
		return fmt.Sprintf("- policy %s: %v", p.Pattern, policy.Policy(p.Before))
	}
	both := maps.Clone(p.Before)
	maps.Copy(both, p.After)
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(both)) {
		if before, after := valueOrUnset(p.Before, name), valueOrUnset(p.After, name); before != after {
			parts = append(parts, name+" "+before+" -> "+after)
		}
	}
	return fmt.Sprintf("~ policy %s: %s", p.Pattern, strings.Join(parts, ", "))
}

func valueOrUnset(p policy.Policy, name string) string {
	if value, set := p[name]; set {
		return cmp.Or(value, `""`)
	}
	return "(unset)"
}
