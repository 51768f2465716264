package commands

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
)

// channelPath returns the path of a channel in the admin API.
func channelPath(topic, channel string) string {
	return "/topics/" + url.PathEscape(topic) + "/channels/" + url.PathEscape(channel)
}

// fetchTraces returns the traces of a channel on all nodes.
func fetchTraces(ctx context.Context, c *cluster.Cluster, topic, channel string) (list admin.TraceList, err error) {
	err = c.View(ctx, channelPath(topic, channel)+"/traces", nil, &list)
	return list, err
}

// printTraces prints the traces of one error, each below its job, worker and time. The indent keeps a
// worker's text apart from ours.
func printTraces(heading string, all []api.Trace, std cli.Stdio) {
	fmt.Fprintf(std.Out, "\n%s\n", cli.NewPaint(std.Out, std.Environ).Title(admin.OneLine(heading)))
	for _, t := range all {
		fmt.Fprintf(std.Out, "  message %s, attempt %d, %s by %s at %s\n", t.ID, t.Attempt, t.Reason, t.Worker, localTime(t.Time))
		fmt.Fprintf(std.Out, "    %s\n", strings.ReplaceAll(t.Text, "\n", "\n    "))
	}
	if len(all) == 0 {
		fmt.Fprintln(std.Out, "  no trace was found")
	}
}

// printChannelTraces prints all traces of a channel by their error, also those that are older than its latest errors.
func printChannelTraces(all []api.Trace, std cli.Stdio) {
	var keys []string
	byKey := map[string][]api.Trace{}
	for _, t := range all {
		key := errtext.WithoutIDs(t.Error)
		keys, byKey[key] = append(keys, key), append(byKey[key], t)
	}
	for _, key := range unique(keys) {
		printTraces("error: "+byKey[key][0].Error, byKey[key], std)
	}
	if len(all) == 0 {
		fmt.Fprintln(std.Out, "\nno trace was found")
	}
}

// noteMissingTraces names the nodes whose traces are missing. That fails no command, because traces are only examples.
func noteMissingTraces(missing []api.Unsearched, std cli.Stdio) {
	for _, m := range missing {
		fmt.Fprintln(std.Err, "note: traces may be missing:", admin.OneLine(m.Node+" "+m.Reason))
	}
}
