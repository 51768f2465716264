package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
)

const lagManual = `nsqmesh lag shows which channels are behind and why, on all nodes together, the
worst first. Where messages wait behind others of their key, it names the
longest keys, if you may consume the channel.

usage: nsqmesh lag [options] [TOPIC...]

    nsqmesh lag
        channels that are stuck, then the others with messages waiting

    nsqmesh lag orders --json
        those of one topic, for scripts
`

func lagCommand() cli.Command {
	return cli.ToolCommand("lag", "which channels are behind, and why", lagManual, func(f *cli.Flags) cli.Run {
		o := defaults()
		t := &lagTool{
			top:    20,
			limits: admin.Thresholds{Depth: o.AdminAlertDepth, Behind: o.AdminAlertBehind},
		}
		f.Add(&t.limits.Depth, "depth", "report a channel with this `number` of waiting messages; 0 disables the check")
		f.Add(&t.limits.Behind, "behind", "report a growing channel whose consumers need this `duration` to catch up; 0 disables the check")
		f.Add(&t.top, "top", "show this `number` of rows; 0 shows all")
		return cluster.NewFlags().Add(f).With(t.run)
	})
}

type lagTool struct {
	limits admin.Thresholds
	top    int
}

// lagRow is a channel that is behind or, if Channel is empty, a topic with messages in its topic queue.
type lagRow struct {
	Topic    string     `json:"topic"`
	Channel  string     `json:"channel"`
	Waiting  int64      `json:"waiting"`
	Growth   admin.Rate `json:"growth"`    // per second
	OldestMs int64      `json:"oldest_ms"` // age of the first waiting message; 0 if it is not known
	Clients  int64      `json:"clients"`
	Stuck    string     `json:"stuck"` // kind of alert, as in the admin API; empty if there is none
	Why      string     `json:"why"`

	LongestKeys []admin.Key       `json:"longest_keys,omitempty"`
	channel     *admin.ChannelRow // nil for a topic
}

func (t *lagTool) run(ctx context.Context, c *cluster.Cluster, topics []string, std cli.Stdio) error {
	adm, err := c.Admin(ctx, t.limits)
	if err != nil {
		return err
	}
	defer adm.Close()
	rows, unanswered, err := lagRows(ctx, adm)
	if err != nil {
		return err
	}
	if len(topics) > 0 {
		rows = slices.DeleteFunc(rows, func(r lagRow) bool { return !slices.Contains(topics, r.Topic) })
	}
	for i, r := range rows {
		if r.channel != nil && (t.top == 0 || i < t.top) { // each costs a round of requests
			rows[i].LongestKeys = adm.LongestKeys(ctx, r.channel)
		}
	}
	err = std.Show(rows, func(std cli.Stdio) { t.print(rows, std) })
	return cmp.Or(err, lagIncomplete(unanswered, std))
}

// lagIncomplete returns an error that names the nodes that did not answer, or nil. One that was stopped gets only a note, because
// scripts must go on working during a planned restart.
func lagIncomplete(unanswered []admin.NodeRow, std cli.Stdio) error {
	var reasons []string
	for _, n := range unanswered {
		if n.Status == "left" {
			fmt.Fprintf(std.Err, "note: node %s %s, and could not be asked (nsqmesh risk says what it holds)\n", n.Name, n.Why)
		} else {
			reasons = append(reasons, "node "+n.Name+": "+n.Why)
		}
	}
	if reasons == nil {
		return nil
	}
	return fmt.Errorf("the numbers are incomplete: %s (nsqmesh risk says what that means)", strings.Join(reasons, "; "))
}

// lagRows returns the stuck topics and channels in alert order, followed by the others with waiting messages, deepest first. It also
// returns the nodes that did not answer.
func lagRows(ctx context.Context, adm *admin.Admin) (rows []lagRow, unanswered []admin.NodeRow, err error) {
	state, err := adm.State(ctx)
	if err != nil {
		return nil, nil, err
	}
	type name struct{ topic, channel string }
	all := map[name]lagRow{}
	for _, r := range state.Topics {
		row := lagRow{Topic: r.Name, Waiting: r.TopicDepth, Growth: admin.UnknownRate}
		if r.Channels == 0 {
			row.OldestMs, row.Why = r.OldestMs, "the topic has no channel yet; the first one gets them"
		}
		all[name{r.Name, ""}] = row
	}
	for _, r := range state.Channels {
		all[name{r.Topic, r.Name}] = lagRow{Topic: r.Topic, Channel: r.Name, Waiting: r.Depth, Growth: r.Growth, OldestMs: r.OldestMs, Clients: r.Clients,
			Why: cmp.Or(r.HeldBack(), r.WaitsForKeys()), channel: &r}
	}
	rows = []lagRow{}
	for _, a := range state.Alerts() {
		if r, found := all[name{a.Topic, a.Channel}]; found {
			r.Stuck, r.Why = a.Kind, a.Text
			rows = append(rows, r)
			delete(all, name{a.Topic, a.Channel})
		}
	}
	stuck := len(rows)
	for _, r := range all {
		if r.Waiting > 0 {
			rows = append(rows, r)
		}
	}
	slices.SortFunc(rows[stuck:], func(a, b lagRow) int {
		return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel))
	})
	unanswered = slices.DeleteFunc(slices.Clone(state.Nodes), func(n admin.NodeRow) bool {
		return n.Answers || n.Held() == 0 && n.Status == "unknown" // as after a drain
	})
	return rows, unanswered, nil
}

func (t *lagTool) print(rows []lagRow, std cli.Stdio) {
	if len(rows) == 0 {
		fmt.Fprintln(std.Out, "no channel has messages waiting")
		return
	}
	p := cli.NewPaint(std.Out, std.Environ)
	table := &cli.Table{Head: []string{"TOPIC", "CHANNEL", " WAITING", " GROWTH/S", " OLDEST", " CONSUMERS", "WHY"}}
	left := 0
	if t.top > 0 && len(rows) > t.top {
		rows, left = rows[:t.top], len(rows)-t.top
	}
	for _, r := range rows {
		growth, oldest := "", ""
		if !math.IsNaN(float64(r.Growth)) {
			growth = fmt.Sprintf("%+.1f", float64(r.Growth))
		}
		if r.OldestMs > 0 {
			oldest = cli.Brief(time.Duration(r.OldestMs) * time.Millisecond)
		}
		table.Add(r.Topic, r.Channel, r.Waiting, growth, oldest, r.Clients, p.Warn(r.Why))
	}
	table.Print(std.Out, p)
	if left > 0 {
		fmt.Fprintf(std.Out, "... and %s (--top=0 shows all)\n", cli.Plural(int64(left), "row"))
	}
	printKeys(rows, std, p)
}

func printKeys(rows []lagRow, std cli.Stdio, p cli.Paint) {
	table := &cli.Table{Head: []string{"TOPIC", "CHANNEL", "LONGEST KEYS", " WAITING", "HELD BY", "MESSAGE"}}
	for _, r := range rows {
		for _, k := range r.LongestKeys {
			table.Add(r.Topic, r.Channel, k.Name(), k.Waiting, k.Holder(), k.ID)
		}
	}
	if slices.ContainsFunc(rows, func(r lagRow) bool { return len(r.LongestKeys) > 0 }) {
		fmt.Fprintln(std.Out)
		table.Print(std.Out, p)
	}
}
