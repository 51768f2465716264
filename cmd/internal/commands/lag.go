package commands

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const lagManual = `nsqmesh channel lag shows which channels are behind and why, on all nodes
together, the worst first. Where messages wait behind others of their key, it
names the longest keys, and where messages fail, the latest errors. Both need
the right to consume the channel. The growth is the average of the last five
minutes. While a backlog shrinks steadily, CLEARS IN estimates its end. It fails
(exit status 1) if some of their messages cannot be counted, and says which.

usage: nsqmesh channel lag [options] [TOPIC...]

    nsqmesh channel lag
        channels that are stuck, then the others with messages waiting

    nsqmesh channel lag orders -o json
        those of one topic, for scripts

    nsqmesh channel lag orders/billing
        one channel; a name that does not exist is an error
`

// Lag returns nsqmesh channel lag.
func Lag() cli.Command {
	return cli.ToolCommand("channel lag", "which channels are behind, and why", lagManual, func(f *cli.Flags) cli.Run {
		t := &lagTool{flags: f, queues: queuearg.New(f), top: 20, limits: admin.DefaultThresholds}
		f.Add(&t.limits.Depth, "depth", "report a channel with this `number` of waiting messages; 0 disables the check")
		f.Add(&t.limits.Behind, "behind", "report a growing channel whose consumers need this `duration` to catch up; 0 disables the check")
		f.Add(&t.top, "top", "show this `number` of rows; 0 shows all")
		return cluster.NewFlags().Add(f).With(t.run)
	})
}

type lagTool struct {
	flags  *cli.Flags
	queues *queuearg.Names
	limits admin.Thresholds
	top    int
}

// lagRow is a channel that is behind or, if Channel is empty, a topic with messages in its topic queue.
type lagRow struct {
	Topic    string     `json:"topic"`
	Channel  string     `json:"channel"`
	Waiting  int64      `json:"waiting"`
	Growth   admin.Rate `json:"growth"`    // per second, in the last five minutes
	OldestMs int64      `json:"oldest_ms"` // age of the first waiting message; 0 if it is not known
	Clients  int64      `json:"clients"`
	Stuck    string     `json:"stuck"` // kind of alert, as in the admin API; empty if there is none
	Why      string     `json:"why"`
	Deferred int64      `json:"deferred"`

	// ClearsInMs estimates the time until no message waits. It is 0 unless the backlog shrinks steadily.
	ClearsInMs int64 `json:"clears_in_ms"`

	LongestKeys []admin.Key   `json:"longest_keys,omitempty"`
	Errors      []api.Failure `json:"errors,omitempty"` // the newest first
}

// run lists the channels that are behind, and why. It fails if a named topic or channel is unknown, or the numbers
// are incomplete.
func (t *lagTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	names, err := t.readNames(ctx, c, words)
	if err != nil {
		return err
	}
	query := url.Values{
		"topic": names.topics(), "with": {"keys", "errors"}, "depth": {fmt.Sprint(max(t.limits.Depth, 0))}, "behind": {t.limits.Behind.String()},
	}
	list, err := listWithLeaders(ctx, std, func(std cli.Stdio) (*admin.Listing, error) { return c.List(ctx, query, std) })
	if err != nil {
		return err
	}
	rows := slices.DeleteFunc(withErrors(lagRows(list), list), names.excludes)
	unknown := names.check(ctx, c)
	if unknown != nil && len(rows) == 0 {
		return unknown
	}
	list.Uncounted = slices.DeleteFunc(list.Uncounted, func(s api.UncountedStore) bool {
		return s.Channel != "" && len(s.Topics) == 1 && names.excludes(lagRow{Topic: s.Topics[0], Channel: s.Channel})
	})
	err = std.Show(rows, func(std cli.Stdio) {
		if len(rows) > 0 || len(list.Uncounted) == 0 { // otherwise it would say that no message waits
			t.print(rows, std)
		}
	})
	err = cmp.Or(err, c.Uncovered(ctx, list.Coverage, std), unknown)
	if err == nil && len(list.Gaps()) > 0 {
		return cli.Incomplete("the numbers are incomplete (nsqmesh node risk says what to do)")
	}
	return err
}

// listWithLeaders calls ask, and again while a journal of the listed topics is between two leaders.
func listWithLeaders(ctx context.Context, std cli.Stdio, ask func(cli.Stdio) (*admin.Listing, error)) (*admin.Listing, error) {
	const pause = 250 * time.Millisecond
	deadline := time.Now().Add(admin.LeaderWait)
	list, err := ask(std)
	std.Err = io.Discard // it has printed its notes
	for err == nil && list.AwaitsLeader() && time.Now().Before(deadline) && sleep.For(ctx, pause) {
		list, err = ask(std)
	}
	return list, err
}

// channelLag returns a row with the numbers of a channel.
func channelLag(c *admin.ChannelRow) lagRow {
	return lagRow{
		Topic: c.Topic, Channel: c.Name, Waiting: c.Depth, Growth: c.Growth, OldestMs: c.OldestMs, Clients: c.Clients,
		Deferred: c.Deferred, ClearsInMs: c.ClearsInMs,
	}
}

// explainGrowth resolves the contradiction of a row that both grows and clears. It is empty for any other.
func explainGrowth(c *admin.ChannelRow) string {
	if c.Growth > 0 && c.ClearsInMs > 0 {
		return "clearing; its growth is the average of up to 5 min"
	}
	return ""
}

// lagRows returns the stuck topics and channels in alert order, followed by the others with waiting messages, deepest first.
func lagRows(list *admin.Listing) (rows []lagRow) {
	type name struct{ topic, channel string }
	all := map[name]lagRow{}
	for _, r := range list.Topics {
		row := lagRow{Topic: r.Name, Waiting: r.TopicDepth, Growth: admin.UnknownRate}
		if r.Channels == 0 {
			row.OldestMs, row.Why = r.OldestMs, "the topic has no channel yet; the first one gets them"
		}
		all[name{r.Name, ""}] = row
	}
	for _, r := range list.Channels {
		row := channelLag(&r)
		row.Why, row.LongestKeys = cmp.Or(r.HeldBack(), r.Withheld, r.WaitsForKeys(), explainGrowth(&r)), list.Keys[r.Topic+"/"+r.Name]
		all[name{r.Topic, r.Name}] = row
	}
	rows = []lagRow{}
	for _, a := range list.Stuck {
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
	return rows
}

func (t *lagTool) print(rows []lagRow, std cli.Stdio) {
	if len(rows) == 0 {
		fmt.Fprintln(std.Out, "no channel has messages waiting")
		return
	}
	p := cli.NewPaint(std.Out, std.Environ)
	table := &cli.Table{Head: []string{"TOPIC", "CHANNEL", " DEPTH", " GROWTH/S(5MIN)", " OLDEST", " CONSUMERS", "WHY", " DEFERRED", "CLEARS IN"}}
	left := 0
	if t.top > 0 && len(rows) > t.top {
		rows, left = rows[:t.top], len(rows)-t.top
	}
	for _, r := range rows {
		var growth, oldest, clearsIn string
		if r.Growth >= 0 {
			growth = "+" + r.Growth.Text()
		} else if r.Growth < 0 { // an unknown rate is neither
			growth = r.Growth.Text()
		}
		if r.ClearsInMs > 0 {
			clearsIn = "about " + admin.FormatDuration(time.Duration(r.ClearsInMs)*time.Millisecond)
		}
		if r.OldestMs > 0 {
			oldest = cli.Brief(time.Duration(r.OldestMs) * time.Millisecond)
		}
		table.Add(r.Topic, r.Channel, r.Waiting, growth, oldest, r.Clients, p.Warn(r.Why), r.Deferred, clearsIn)
	}
	table.Print(std.Out, p)
	if left > 0 {
		fmt.Fprintf(std.Out, "... and %s (--top=0 shows all)\n", cli.Plural(int64(left), "row"))
	}
	printErrors(rows, std, p)
	printKeys(rows, std, p)
}

// printKeys lists the ordering keys behind which most messages wait, and the message that holds each of them up.
func printKeys(rows []lagRow, std cli.Stdio, p cli.Paint) {
	table := &cli.Table{Head: []string{"TOPIC", "CHANNEL", "LONGEST KEYS", " WAITING", "HELD BY", "MESSAGE"}}
	for _, r := range rows {
		for _, k := range r.LongestKeys {
			table.Add(r.Topic, r.Channel, k.Name(), k.Waiting, k.Holder(), k.ID)
		}
	}
	table.PrintSection(std.Out, p, "")
	if cli.IsTerminal(std.Out) && slices.ContainsFunc(rows, func(r lagRow) bool { return len(r.LongestKeys) > 0 }) {
		fmt.Fprintln(std.Out, "\nto free a key: nsqmesh message release|drop TOPIC/CHANNEL MESSAGE")
	}
}
