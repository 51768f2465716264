package commands

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// newHomeTimeout is ample for the node that answers to learn of a new home.
const newHomeTimeout = 5 * time.Second

// giveUpHomes applies home=auto to topics whose policy is in config files, or has a wider pattern. That
// stores no policy, but the topics whose homes are down get new ones.
func (t *policyTool) giveUpHomes(ctx context.Context, c *cluster.Cluster, act admin.Action, report api.PolicyChange, std cli.Stdio) error {
	outcome, warnings := "would give up the homes of %s that are down\n", report.Warnings()
	if !t.preview {
		if err := t.consent.Ask(ctx, std, "Give up the homes of "+act.Pattern+" that are down?", warnings); err != nil {
			return err
		}
		if err := c.DoHere(ctx, act, nil); err != nil {
			return err
		}
		if len(report.Ends) > 0 && homeStaysDown(ctx, c, act) {
			return fmt.Errorf("a home of %s is still down; if config files name its node, set home=auto for the pattern "+
				"that they use, and ask a node of 1.1 or later", act.Pattern)
		}
		outcome, warnings = "gave up the homes of %s that were down\n", nil
	}
	if len(report.Ends) == 0 {
		outcome = "no home of %s is down, so nothing changes\n"
	}
	return std.Show(report, func(std cli.Stdio) {
		fmt.Fprintf(std.Out, outcome, act.Pattern)
		cli.PrintLines(std.Out, "  warning: ", warnings)
	})
}

// homeStaysDown reports whether a preview of home=auto keeps finding a home to give up. The mesh then chose the same
// node again, because a setting still names it.
func homeStaysDown(ctx context.Context, c *cluster.Cluster, act admin.Action) bool {
	for began := time.Now(); time.Since(began) < newHomeTimeout; {
		var again api.PolicyChange
		err := c.Do(ctx, "/actions/preview", act, &admin.Result{Policy: &again})
		if err != nil || len(again.Ends) == 0 || !sleep.For(ctx, safetyPoll) {
			return false
		}
	}
	return true
}

// mayMatchATopic reports whether a pattern matches a topic, or the topics cannot be listed.
func mayMatchATopic(ctx context.Context, c *cluster.Cluster, pattern string) bool {
	topics, err := c.Topics(ctx)
	return err != nil || slices.ContainsFunc(topics, func(topic string) bool { return policy.Matches(pattern, topic) })
}
