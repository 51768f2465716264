package commands

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const (
	safetyPoll         = 250 * time.Millisecond // also the time for a policy to reach all nodes
	safetyStallTimeout = 30 * time.Second       // without any progress
)

// awaitSafety waits until the stored messages of the matching topics have the durability and replicas that their policies
// ask for. It fails if a disk is too full, or if the move stalls, as it does at a store that cannot be read.
// The nodes keep trying after that.
func awaitSafety(ctx context.Context, c *cluster.Cluster, std cli.Stdio, patterns ...string) error {
	const meanwhile = "the policy is in force, but messages keep their old safety until they have moved"
	var lastProgress string
	var changedAt, shownAt time.Time
	for sleep.For(ctx, safetyPoll) {
		var all admin.Listing
		if err := c.View(ctx, "/listing", nil, &all); err != nil { // for example, the user may only change policies
			fmt.Fprintf(std.Err, "note: %s, which this command cannot follow: %v\n", meanwhile, err)
			return nil
		}
		var moving *api.Move
		var away []string
		for _, t := range all.Topics {
			if slices.ContainsFunc(patterns, func(p string) bool { return policy.Matches(p, t.Name) }) {
				moving, away = moving.Plus(t.Safety.Move), append(away, t.Away...)
			}
		}
		if moving == nil {
			for _, node := range unique(away) {
				fmt.Fprintf(std.Err, "note: %s does not answer; messages that only it has keep their old safety until it returns\n", node)
			}
			return nil
		}
		progress := moving.String()
		advanced := progress != lastProgress && moving.Remaining > 0 // at 0, the text only names an obstacle
		if lastProgress == "" || advanced {
			lastProgress, changedAt = progress, time.Now()
		}
		if moving.NoRoom || time.Since(changedAt) > safetyStallTimeout {
			if moving.Obstacle != "" && moving.Obstacle != progress {
				progress += ": " + moving.Obstacle
			}
			return fmt.Errorf("%s: %s; the nodes keep trying", meanwhile, progress)
		}
		if time.Since(shownAt) > 2*time.Second {
			shownAt = time.Now()
			fmt.Fprintf(std.Err, "making %s safer: %s\n", strings.Join(patterns, ", "), progress)
		}
	}
	return fmt.Errorf("%s: %w", meanwhile, ctx.Err())
}

// mayRaise reports whether a policy change may raise durability or replicas, so that stored messages have to move.
// Removing either setting counts, because a higher value from a wider pattern may then apply.
func mayRaise(p api.PolicyChange) bool {
	isRemoved := func(setting string) bool { return p.Before[setting] != "" && p.After[setting] == "" }
	return safetyOf(p.After) > safetyOf(p.Before) || isRemoved("durability") || isRemoved("replicas")
}

// safetyOf ranks a policy by what its messages survive: higher for more durability or more replicas. It is 0 if
// the policy asks for neither. The default must not count, because a wider pattern may have overridden it.
func safetyOf(p policy.Policy) policy.Safety {
	return policy.NewRules([]policy.Rule{{Pattern: "*", Policy: p}}).ForPattern("*").WithoutDefault().Safety()
}
