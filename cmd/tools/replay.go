package tools

import (
	"context"
	"fmt"
	"maps"
	"net/url"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/names"
)

const replayManual = `nsqmesh channel replay redelivers the messages that a topic retains, on all
nodes.

usage: nsqmesh channel replay [options] TOPIC --channel=CHANNEL --from=POINT

    nsqmesh policy change 'orders*' retain=24h
        keep finished messages for a day

    nsqmesh channel replay orders/billing --from=2h --preview
        show how many messages of the last two hours would be redelivered

    nsqmesh channel replay orders/report --create --from=start
        a new channel, which begins with the oldest message

    nsqmesh channel replay orders/billing --from=end
        skip all waiting messages

` + cli.PointHelp + `
Publishing and consuming continue. At a terminal it asks before it creates a
channel or skips messages.
`

// Replay returns the command that moves a channel to another place in its topic.
func Replay() cli.Command {
	return cli.ToolCommand("channel replay", "redeliver the messages that a topic retains", replayManual, func(f *cli.Flags) cli.Run {
		t := &replayTool{queues: queuearg.New(f), consent: cli.NewConsent(f)}
		f.Lookup("channel").Usage = "`channel` to move"
		f.Add(&t.create, "create", createUsage)
		f.Add(&t.from, "from", "`point` to continue from: start, end, a time or a message id")
		f.Add(&t.preview, "preview", "change nothing, only show what would happen")
		return cluster.NewFlags().WithTimeout(historyTimeout).Add(f).With(t.run)
	})
}

type replayTool struct {
	queues          *queuearg.Names
	channel         string
	from            cli.Point
	preview, create bool
	consent         *cli.Consent
}

func (t *replayTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	topic, channel, err := t.queues.Read(words).One()
	t.channel = channel
	switch {
	case err != nil:
		return err
	case len(t.queues.Topics) == 0:
		return cli.WrongUsage("name one topic")
	case !names.ValidTopic(topic):
		return cli.WrongUsage("topic is invalid: %q", topic)
	case !names.ValidChannel(t.channel):
		return cli.WrongUsage("--channel is missing or invalid: %q", t.channel)
	case !t.from.Given:
		return cli.WrongUsage("--from is missing")
	}
	t.from.Understood("from", std)
	query := url.Values{"topic": {topic}, "channel": {t.channel}, "from": {t.from.String()}}
	if t.preview {
		query.Set("preview", "true")
		_ = (*cli.Consent)(nil).Ask(ctx, std, "", t.newChannel(ctx, c, topic)) // it only warns
	} else if err := t.consent.Ask(ctx, std, "Move the channel?", t.warnings(ctx, c, query, std)); err != nil {
		return err
	}
	var answer api.Replay
	err = c.Post(ctx, "/channel/replay", query, nil, &answer)
	if code, _ := cluster.Refused(err); code == "TOPIC_NOT_FOUND" {
		return cli.NotFound("no node has the topic %s", topic)
	}
	if err == nil {
		err = std.Show(answer, func(std cli.Stdio) { t.print(answer, std) })
	}
	if err != nil {
		return err
	}
	for _, n := range answer.Nodes {
		if n.Error != "" {
			return fmt.Errorf("%s: %s", n.Node, n.Error)
		}
	}
	return nil
}

// warnings returns what the move would do that cannot be taken back. Scripts read the number of skipped messages in the result.
func (t *replayTool) warnings(ctx context.Context, c *cluster.Cluster, query url.Values, std cli.Stdio) []string {
	query = maps.Clone(query)
	query.Set("preview", "true")
	warnings := t.newChannel(ctx, c, query.Get("topic"))
	if len(warnings) == 0 && !t.consent.Asks(std) {
		return nil
	}
	var answer api.Replay
	if err := c.Post(ctx, "/channel/replay", query, nil, &answer); err != nil {
		return nil // the move fails too, and says why
	}
	return append(warnings, answer.Plan(query.Get("topic"), t.channel).Warnings()...)
}

// newChannel returns the warning about a channel that does not exist, unless the user has asked for a new one.
func (t *replayTool) newChannel(ctx context.Context, c *cluster.Cluster, topic string) []string {
	if t.create {
		return nil
	}
	return newChannelWarning(ctx, c, topic, t.channel)
}

func (t *replayTool) print(answer api.Replay, std cli.Stdio) {
	table := &cli.Table{Head: []string{"NODE", " AGAIN", " SKIPPED", "NOTE"}}
	for _, n := range answer.Nodes {
		note := n.Error
		if n.Created && note == "" {
			note = "the channel is new"
		}
		table.Add(n.Node, n.Again, n.Skipped, note)
	}
	table.Print(std.Out, cli.NewPaint(std.Out, std.Environ))
	text := "\n%s will be redelivered, %s skipped\n"
	if t.preview {
		text = "\n%s would be redelivered, %s skipped\n"
	}
	fmt.Fprintf(std.Out, text, cli.Plural(answer.Again, "message"), cli.Plural(answer.Skipped, "message"))
}
