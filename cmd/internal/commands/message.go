package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/internal/standing"
	nodemessage "github.com/nsqmesh/nsqmesh/node/message"
)

const messageManual = `nsqmesh message changes single messages of a channel, on whichever node.

usage: nsqmesh message drop TOPIC CHANNEL ID...       in any state
       nsqmesh message release TOPIC CHANNEL ID...    deliver them now
       nsqmesh message move TOPIC CHANNEL TO ID...    to the topic TO

    nsqmesh message drop orders/billing 18cb93d71ce69000

    nsqmesh message move orders/billing aside 18cb93d71ce69000

TOPIC CHANNEL may also be written as TOPIC/CHANNEL, as in all commands.
nsqmesh message list and nsqmesh channel lag show the ids. nsqmesh channel retry
releases all messages that wait for a retry. nsqmesh message cancel removes a
job by the id in its body.

A moved message is a new one without a delay, so TO delivers it at once. To
reschedule a job on a topic with replace, publish it again with nsqmesh pub.
` + reviewHelp

// Message returns the command that changes single messages.
func Message() cli.Command {
	return cli.ToolCommand("message", "change single messages", messageManual, func(f *cli.Flags) cli.Run {
		t := &messageTool{queues: queuearg.New(f), review: cli.NewReview(f)}
		f.Add(&t.interrupt, "interrupt", "with drop: also stop the workers that run these messages over HTTP")
		return cluster.NewFlags().WithTimeout(actionTimeout).Add(f).With(t.take)
	})
}

type messageTool struct {
	queues    *queuearg.Names
	review    *cli.Review
	interrupt bool
}

// taken is the output of the commands for single messages.
type taken struct {
	Done     string `json:"done"` // dropped, moved or released
	Messages int64  `json:"messages"`
}

// messageVerbs has the actions of each verb, which together reach a message in any state.
var messageVerbs = map[string]struct {
	kinds         []admin.Kind
	done, missing string
}{
	"drop":    {[]admin.Kind{admin.DropWaiting}, "dropped", "not found"},
	"move":    {[]admin.Kind{admin.MoveWaiting, admin.Move}, "moved", "not found"},
	"release": {[]admin.Kind{admin.ReleaseMessage}, "released", "neither deferred nor in flight"},
}

// take drops, releases or moves the messages of a channel with the given ids, on whichever node they are.
func (t *messageTool) take(ctx context.Context, mesh *cluster.Cluster, words []string, std cli.Stdio) error {
	verb, ids := messageVerbs[words[0]], t.queues.ReadChannel(t.queues.ReadTopic(words[1:]))
	topic, channel, err := t.queues.OneValid()
	if err != nil {
		return err
	}
	if t.interrupt && words[0] != "drop" {
		return cli.WrongUsage("--interrupt is only for drop")
	}
	act := admin.Action{Kind: verb.kinds[0], Topic: topic, Channel: channel, Interrupt: t.interrupt}
	if words[0] == "move" && len(ids) > 0 {
		act.To, ids = ids[0], ids[1:]
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { return id == "\r" }) // an empty line
	if len(ids) == 0 {
		return cli.ErrWords
	}
	act.IDs = unique(cli.Map(ids, withoutCR))
	if slices.Contains(act.IDs, "") { // a call without an id takes all messages
		return cli.WrongUsage("%s needs the id of a message", words[0])
	}
	if err := mesh.CheckQueue(ctx, topic, channel); err != nil {
		return err
	}
	if err := checkIDs(act.IDs); err != nil {
		return err
	}
	parts, wanted := admin.SplitByIDs(act), int64(len(act.IDs))
	if act.To != "" && !t.review.Preview { // a preview has this among its notes
		cli.PrintLines(std.Err, "warning: ", admin.OverflowWarnings(readableRules(ctx, mesh, act.To), act.To))
	}
	approved, err := t.review.Approve(ctx, std, question(words[0], cli.Plural(wanted, "message")), planOf(ctx, mesh, parts...))
	if !approved {
		return err
	}

	n, failed := takeAll(ctx, mesh, parts, verb.kinds)
	result := taken{Done: verb.done, Messages: n}
	shown := std.Show(result, func(std cli.Stdio) { fmt.Fprintln(std.Out, result.Done, cli.Plural(result.Messages, "message")) })
	if result.Messages >= wanted {
		return shown
	}
	if failed == nil {
		rest := cli.Plural(wanted-result.Messages, "message")
		failed = cmp.Or(mayBeOnAbsentNode(ctx, mesh, rest), cli.NotFound("%s %s in channel %s of %s", rest, verb.missing, act.Channel, act.Topic))
	}
	return errors.Join(shown, failed)
}

// withoutCR removes the carriage return that xargs leaves at an id if its line ends in CRLF.
func withoutCR(id string) string { return strings.TrimSuffix(id, "\r") }

// checkIDs returns an error for a mistyped id. A node would refuse only the part of an action that has it.
func checkIDs(ids []string) error {
	for _, id := range ids {
		if _, ok := nodemessage.ParseID([]byte(id)); !ok {
			return fmt.Errorf("INVALID_ID: %q is not the id of a message, which has 16 hex digits", id)
		}
	}
	return nil
}

// takeAll performs each part as one kind after another, until all its ids are found. It returns the number of
// messages, and the first error. A node that fails does not stop the others.
func takeAll(ctx context.Context, mesh *cluster.Cluster, parts []admin.Action, kinds []admin.Kind) (n int64, failed error) {
	for _, act := range parts {
		wanted := n + int64(len(act.IDs))
		for i := 0; i < len(kinds) && n < wanted; i++ {
			act.Kind = kinds[i]
			r, err := perform(ctx, mesh, act)
			failed = cmp.Or(failed, err)
			n += r.Messages()
		}
		if ctx.Err() != nil {
			return n, cmp.Or(failed, ctx.Err())
		}
	}
	return n, failed
}

// mayBeOnAbsentNode returns an error for messages that an action has not found, if it has skipped nodes that are down.
func mayBeOnAbsentNode(ctx context.Context, mesh *cluster.Cluster, messages string) error {
	absent := slices.DeleteFunc(cluster.AbsentOf(mesh.Members(ctx)), func(a cluster.Absent) bool {
		return !a.Effects().Has(standing.MayHoldMessages)
	})
	if len(absent) == 0 {
		return nil
	}
	return cli.Incomplete("%s not found on the nodes that are up: %s", messages, strings.Join(cli.Map(absent, cluster.Absent.Error), "; "))
}
