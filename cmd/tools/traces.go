package tools

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// channelPath returns the path of a channel in the admin API.
func channelPath(topic, channel string) string {
	return "/topics/" + url.PathEscape(topic) + "/channels/" + url.PathEscape(channel)
}

// fetchTraces returns the traces of a channel on all nodes.
func fetchTraces(ctx context.Context, c *cluster.Cluster, topic, channel string) (list admin.TraceList, err error) {
	err = c.View(ctx, channelPath(topic, channel)+"/traces", nil, &list)
	if cluster.IsNotFound(err) {
		err = errors.New("this node's release knows no traces; give --address a node that is upgraded")
	}
	return list, err
}

// printTraces prints each trace below its job, worker and time. The indent keeps a worker's text apart from ours.
func printTraces(all []api.Trace, std cli.Stdio) {
	p := cli.NewPaint(std.Out, std.Environ)
	for _, t := range all {
		about := fmt.Sprintf("message %s, attempt %d, %s by %s at %s", t.ID, t.Attempt, t.Reason, t.Worker, localTime(t.Time))
		fmt.Fprintf(std.Out, "\n%s\n  error: %s\n    %s\n", p.Title(about), t.Error, strings.ReplaceAll(t.Text, "\n", "\n    "))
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
