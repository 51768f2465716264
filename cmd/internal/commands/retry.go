package commands

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
)

const retryManual = `nsqmesh channel retry ends the delays of all messages of a channel that wait for
a retry, on all nodes. Scheduled messages that no consumer has had keep theirs.

usage: nsqmesh channel retry TOPIC CHANNEL

    nsqmesh channel retry orders/billing --preview
        how many messages this would retry

    nsqmesh channel retry orders/billing
        when the consumer is fixed

Messages keep their ids, their attempts and their order by key. It names the
nodes that did not take part, and then fails. nsqmesh dead-letter send-back
returns the messages that have used up their attempts.
`

// Retry returns the command that retries all failed messages of a channel now.
func Retry() cli.Command {
	return cli.ToolCommand("channel retry", "retry all failed messages now", retryManual, func(f *cli.Flags) cli.Run {
		t := &retryTool{queues: queuearg.New(f)}
		f.Add(&t.preview, "preview", "change nothing, only count the messages")
		return cluster.NewFlags().WithTimeout(actionTimeout).Add(f).With(t.run)
	})
}

type retryTool struct {
	queues  *queuearg.Names
	preview bool
}

// retried is the output of channel retry.
type retried struct {
	Preview  bool              `json:"preview"`
	Messages int64             `json:"messages"`
	Missing  map[string]string `json:"missing"` // why a node did not take part, by its name
}

func (t *retryTool) run(ctx context.Context, mesh *cluster.Cluster, words []string, std cli.Stdio) error {
	if len(t.queues.Read(words).Channels) == 0 {
		return cli.ErrWords
	}
	topic, channel, err := t.queues.OneValid()
	if err != nil {
		return err
	}
	if err := mesh.CheckQueue(ctx, topic, channel); err != nil {
		return err
	}
	path, done := "/actions", "retried"
	if t.preview {
		path, done = "/actions/preview", "would retry"
	}
	var r admin.Result
	err = mesh.Do(ctx, path, admin.Action{Kind: admin.Retry, Topic: topic, Channel: channel}, &r)
	switch code, _ := cluster.Refused(err); {
	case code == "INVALID_ACTION":
		return errors.New("the node that was asked runs a release that is too old for this: ask another node, or upgrade it")
	case err != nil && code != "NOTHING_TO_DO":
		return err
	}
	result := retried{Preview: t.preview, Messages: r.Messages(), Missing: map[string]string{}}
	var missing []string
	for _, n := range r.Nodes {
		if !n.OK {
			result.Missing[n.Node] = n.Text
			missing = append(missing, n.Node+": "+n.Text)
		}
	}
	err = std.Show(result, func(std cli.Stdio) {
		fmt.Fprintf(std.Out, "%s %s of %s/%s\n", done, cli.Plural(result.Messages, "message"), topic, channel)
	})
	if err != nil || missing == nil {
		return err
	}
	return cli.Incomplete("%s did not take part: %s", cli.Plural(int64(len(missing)), "node"), strings.Join(missing, "; "))
}
