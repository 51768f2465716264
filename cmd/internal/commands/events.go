package commands

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
)

const eventsManual = `nsqmesh mesh events lists what happened to nodes and what users changed, the
latest last. A change is shown with what it took away, and that of a policy with
its old and new values.

usage: nsqmesh mesh events [options] [TEXT...]

    nsqmesh mesh events --from=2h
        all events of the last two hours

    nsqmesh mesh events policy
        those that have this text in their line

    nsqmesh mesh events -o json | jq '.events[].result.policy.before // empty'
        the settings that policies had before

Each node keeps 1,000 events, if its web UI is on. Two other nodes have
copies of its changes.
`

// Events returns the command that lists events.
func Events() cli.Command {
	return cli.ToolCommand("mesh events", "list what happened to nodes, and what users changed", eventsManual, func(f *cli.Flags) cli.Run {
		t := &eventsTool{limit: 50}
		f.Add(&t.from, "from", "only events since this `time`: 15m, yesterday, 09:00")
		f.Add(&t.limit, "n", "show this `number` of the latest events; 0 shows all", cli.NotNegative)
		return cluster.NewFlags().Add(f).With(t.run)
	})
}

type eventsTool struct {
	from  cli.Point
	limit int
}

// run prints the latest events that contain the given words, oldest first.
func (t *eventsTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	if t.from.End || t.from.ID != "" {
		return cli.WrongUsage("--from must be a time")
	}
	t.from.Understood("from", std)
	var log admin.Audit
	if err := c.View(ctx, "/audit", nil, &log); err != nil {
		return err
	}
	text := strings.ToLower(strings.Join(words, " "))
	list := slices.DeleteFunc(append([]admin.AuditEntry{}, log.Latest()...), func(e admin.AuditEntry) bool {
		return e.When.Before(t.from.Time) || !strings.Contains(strings.ToLower(strings.Join(eventCells(e), " ")), text)
	})
	if t.limit > 0 && len(list) > t.limit {
		cli.NewConsole(std).Say("left out: %s (-n 0 shows all)", cli.Plural(int64(len(list)-t.limit), "earlier event"))
		list = list[:t.limit]
	}
	slices.Reverse(list)
	table := &cli.Table{Head: []string{"WHEN", "WHAT", "OF", "WHO", "RESULT"}}
	for _, e := range list {
		cells := eventCells(e)
		table.Add(e.When.Local().Format(time.DateTime), cells[0], cells[1], cells[2], cells[3])
	}
	err := table.Show(std, map[string]any{"events": list, "missing": log.Missing}, "no events")
	return cmp.Or(err, c.Uncovered(ctx, log.Coverage, std))
}

// eventCells returns what was done, to what, by whom, and with which result.
func eventCells(e admin.AuditEntry) []string {
	act := e.Action
	of := cmp.Or(act.Pattern, strings.TrimSuffix(act.Topic+"/"+act.Channel, "/"), act.Client, act.Name, strings.Join(act.Nodes, ", "))
	cells := []string{string(act.Kind), of, strings.TrimSpace(e.Who + " " + e.From), e.Result.Account()}
	return cli.Map(cells, admin.OneLine)
}
