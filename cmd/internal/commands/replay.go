package commands

import (
	"cmp"
	"context"
	"fmt"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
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

    nsqmesh channel replay orders/billing --from=10m --skip
        also drop the waiting messages that are older than ten minutes

    nsqmesh channel replay orders/billing --from=end
        skip all waiting messages

` + cli.PointHelp + `
A replay also brings back messages that were dropped, replaced or cancelled.
Publishing and consuming continue. At a terminal it asks before it creates a
channel, skips messages, or redelivers those of a topic with replace or unique.
If it asks nobody, it skips messages only with --skip or --from=end.
`

// Replay returns the command that moves a channel to another place in its topic.
func Replay() cli.Command {
	return cli.ToolCommand("channel replay", "redeliver the messages that a topic retains", replayManual, func(f *cli.Flags) cli.Run {
		t := &replayTool{queues: queuearg.New(f), consent: cli.NewConsent(f)}
		f.Lookup("channel").Usage = "`channel` to move"
		f.Add(&t.create, "create", createUsage)
		f.Add(&t.from, "from", "`point` to continue from: start, end, a time or a message id")
		f.Add(&t.skip, "skip", "drop the waiting messages that are older than --from")
		f.Add(&t.preview, "preview", "change nothing, only show what would happen")
		return cluster.NewFlags().WithTimeout(historyTimeout).Add(f).With(t.run)
	})
}

type replayTool struct {
	queues          *queuearg.Names
	from            cli.Point
	preview, create bool
	skip            bool
	consent         *cli.Consent
}

// run rewinds or advances a channel to --from, prints the result for each node, and fails if any node has failed.
func (t *replayTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	topic, channel, err := t.queues.Read(words).OneValid()
	switch {
	case err != nil:
		return err
	case channel == "":
		return cli.WrongUsage("which channel? nsqmesh channel replay TOPIC/CHANNEL --from=POINT")
	case !t.from.Given:
		return cli.WrongUsage("--from is missing")
	}
	t.from.Understood("from", std)
	answer, err := t.move(ctx, c, admin.Action{Kind: admin.Replay, Topic: topic, Channel: channel, From: t.from.String(), Skip: t.skip}, std)
	if code, _ := cluster.Refused(err); code == "TOPIC_NOT_FOUND" {
		return cli.NotFound("no node has the topic %s", topic)
	}
	if err != nil {
		return err
	}
	err = std.Show(answer, func(std cli.Stdio) { t.print(answer, std) })
	for _, n := range answer.Nodes {
		if n.Error != "" {
			err = cmp.Or(err, fmt.Errorf("%s: %s", n.Node, n.Error))
		}
	}
	return err
}

// move sets a channel's position in the topic's retained messages. It first asks for confirmation if that would create
// the channel, skip messages or revive cancelled jobs. If there is nobody to ask, it refuses to skip without --skip. With
// --preview it only returns what would happen.
func (t *replayTool) move(ctx context.Context, c *cluster.Cluster, act admin.Action, std cli.Stdio) (r api.Replay, err error) {
	var warnings []string
	revivesJobs := false
	if !t.create {
		warnings = newChannelWarning(ctx, c, act.Topic, act.Channel)
	}
	asks, maySkip := t.consent.Asks(std), act.Skip || act.From == "end"
	if t.preview || warnings != nil || asks || (!maySkip && act.From != "start") {
		adm, err := c.Admin(ctx, admin.Thresholds{})
		if err != nil {
			return r, err
		}
		defer adm.Close()
		if r, err = adm.PreviewReplay(ctx, act.Topic, act.Channel, act.From); err != nil {
			return r, err
		}
		topic, err := adm.Topic(ctx, act.Topic)
		revivesJobs = r.Again > 0 && err == nil && (topic.Sets(policy.ReplaceSetting) || topic.Sets(policy.UniqueSetting))
	}
	if r.Skipped > 0 && !maySkip && !asks && !t.preview {
		return api.Replay{}, fmt.Errorf("this would drop %s of %s/%s: choose an earlier --from, or add --skip",
			cli.Plural(r.Skipped, "waiting message"), act.Topic, act.Channel)
	}
	if revivesJobs {
		warnings = append(warnings, api.ReplayRevives)
	} else if act.From != "end" {
		fmt.Fprintln(std.Err, "note:", api.ReplayRevives)
	}
	if t.preview {
		return r, (*cli.Consent)(nil).Ask(ctx, std, "", warnings) // a nil Consent prints the warnings and asks nobody
	}
	warnings = append(warnings, r.Plan(act.Topic, act.Channel).Warnings()...)
	if err := t.consent.Ask(ctx, std, "Move the channel?", warnings); err != nil {
		return r, err
	}
	act.Skip = act.Skip || (asks && r.Skipped > 0) // the question has named the loss
	var moved api.Replay
	err = c.DoHere(ctx, act, &moved)
	return moved, err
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
