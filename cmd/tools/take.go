package tools

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// taken is the output of channel drop and channel move.
type taken struct {
	Done     string `json:"done"` // dropped or moved
	Messages int    `json:"messages"`
}

// takeMessages drops messages of a channel, or moves them to another topic, on whichever node they are.
func takeMessages(ctx context.Context, mesh *cluster.Cluster, words []string, std cli.Stdio) error {
	verb, topic, channel, ids := words[0], words[1], words[2], words[3:]
	query := url.Values{"topic": {topic}, "channel": {channel}}
	result, paths := taken{Done: "dropped"}, []string{"/channel/waiting/drop"}
	if verb == "move" {
		result.Done, paths = "moved", []string{"/channel/waiting/move", "/channel/move"}
		query.Set("to", ids[0])
		ids = ids[1:]
	}
	ids = unique(ids, nil)
	if len(ids) == 0 || slices.Contains(ids, "") { // a call without an id takes all messages
		return cli.WrongUsage("%s needs the id of a message", verb)
	}
	query["id"] = ids

	found, unknown, err := mesh.Ask(ctx, "/lookup", url.Values{"topic": {topic}})
	if err != nil {
		return err
	}
	if unknown {
		return cli.NotFound("there is no topic %s", topic)
	}
	addresses, failed := httpAddresses(found.Producers)
	for _, path := range paths {
		for i := 0; i < len(addresses) && result.Messages < len(ids); i++ {
			var affected api.Affected
			err := mesh.API.Post(ctx, addresses[i], path, query, nil, &affected)
			if !cluster.IsNotFound(err) {
				failed = errors.Join(failed, err)
			}
			result.Messages += affected.Messages
		}
	}
	shown := std.Show(result, func(std cli.Stdio) { fmt.Fprintln(std.Out, result.Done, cli.Plural(int64(result.Messages), "message")) })
	missing := int64(len(ids) - result.Messages)
	if missing <= 0 {
		return shown
	}
	if failed == nil {
		failed = fmt.Errorf("%s not found in channel %s of %s", cli.Plural(missing, "message"), channel, topic)
	}
	return errors.Join(shown, failed)
}
