package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

const topicManual = `nsqmesh topic shows, creates, deletes, pauses and empties topics, on all nodes.

usage: nsqmesh topic info TOPIC          safety, channels, consumers and policy
       nsqmesh topic create TOPIC...     on one node; others do so on first use
       nsqmesh topic delete TOPIC...     with its channels and messages
       nsqmesh topic pause TOPIC...      stop passing messages to its channels
       nsqmesh topic unpause TOPIC...    resume passing them
       nsqmesh topic empty TOPIC...      drop the messages in the topic queue

    nsqmesh topic info orders

    nsqmesh topic create orders refunds

    nsqmesh topic delete orders

nsqmesh topic list lists them. Messages that wait in a channel belong to the
channel: nsqmesh channel empty drops those.
` + reviewHelp

const channelManual = `nsqmesh channel creates, deletes, pauses and empties channels, on all nodes.

usage: nsqmesh channel create TOPIC CHANNEL...     it gets messages from now on
       nsqmesh channel delete TOPIC CHANNEL...     with its messages
       nsqmesh channel pause TOPIC CHANNEL...      stop delivering messages
       nsqmesh channel unpause TOPIC CHANNEL...    resume delivering
       nsqmesh channel empty TOPIC CHANNEL...      drop all of its messages

    nsqmesh channel create orders/billing

    nsqmesh channel pause orders/billing

nsqmesh channel list shows them. nsqmesh message drop takes single messages out.
After create, a lookup names a node, so that consumers connect at once.
` + reviewHelp

const reviewHelp = `
At a terminal a change says what it takes away, and asks first. Scripts are not
asked.
`

// Topic returns the command that changes topics.
func Topic() cli.Command {
	return changeCommand("topic", "show, create, delete, pause or empty a topic", topicManual)
}

// Channel returns the command that changes channels.
func Channel() cli.Command {
	return changeCommand("channel", "create, delete, pause or empty a channel", channelManual)
}

func changeCommand(kind, summary, manual string) cli.Command {
	return cli.ToolCommand(kind, summary, manual, func(f *cli.Flags) cli.Run {
		t := changeTool{kind: kind, review: cli.NewReview(f)}
		mesh := cluster.NewFlags().WithTimeout(actionTimeout).Add(f)
		if kind == "topic" {
			return mesh.With(t.topics)
		}
		t.queues = queuearg.New(f)
		return mesh.With(t.channels)
	})
}

type changeTool struct {
	kind   string // topic or channel
	review *cli.Review
	queues *queuearg.Names // only for channels
}

// change is the result for one topic or channel.
type change struct {
	Done    string   `json:"done"` // created, deleted, paused, unpaused or emptied
	Topic   string   `json:"topic"`
	Channel string   `json:"channel,omitempty"`
	Nodes   []string `json:"nodes"` // HTTP addresses of the nodes that had it
	Plan    api.Plan `json:"plan"`
}

var doneWords = map[string]string{"create": "created", "delete": "deleted", "pause": "paused", "unpause": "unpaused", "empty": "emptied"}

func (t changeTool) topics(ctx context.Context, mesh *cluster.Cluster, words []string, std cli.Stdio) error {
	var all []change
	for _, name := range words[1:] {
		if !names.ValidTopic(name) {
			return cli.WrongUsage("no topic can have the name %q", name)
		}
		all = append(all, change{Topic: name})
	}
	if words[0] == "info" {
		return showTopic(ctx, mesh, words[1], std)
	}
	return t.changeAll(ctx, mesh, words[0], all, std)
}

// channels runs a command such as "channel pause orders/billing". words has the verb, and then the channels.
func (t changeTool) channels(ctx context.Context, mesh *cluster.Cluster, words []string, std cli.Stdio) error {
	if len(t.queues.Read(words[1:]).Channels) == 0 {
		return cli.ErrWords
	}
	if err := t.queues.Check(); err != nil {
		return err
	}
	all := cli.Map(t.queues.Channels, func(name string) change { return change{Topic: t.queues.Topics[0], Channel: name} })
	return t.changeAll(ctx, mesh, words[0], all, std)
}

// changeAll applies a verb such as "delete" to each topic or channel, after one confirmation for all. It stops at the
// first failure.
func (t changeTool) changeAll(ctx context.Context, mesh *cluster.Cluster, verb string, all []change, std cli.Stdio) error {
	actions := cli.Map(all, func(c change) admin.Action {
		return admin.Action{Kind: admin.Kind(verb + "-" + t.kind), Topic: c.Topic, Channel: c.Channel}
	})
	if t.review.Preview { // otherwise change.apply checks this
		for _, act := range actions {
			if err := checkExists(ctx, mesh, act); err != nil {
				return err
			}
		}
	}
	queues := cli.Map(all, func(c change) string { return strings.TrimSuffix(c.Topic+"/"+c.Channel, "/") })
	approved, err := t.review.Approve(ctx, std, question(verb, admin.JoinNames(queues)), planOf(ctx, mesh, actions...))
	if !approved {
		return err
	}
	for i := range all {
		c := &all[i]
		c.Done = doneWords[verb]
		err := c.apply(ctx, mesh, actions[i])
		if err := cli.Done(std, err, "%s", c.text(t.kind)); err != nil {
			return err
		}
		cli.PrintLines(std.Err, "note: ", c.Plan.Notes)
	}
	return cmp.Or(std.Show(all, func(cli.Stdio) {}), reportAbsentNodes(ctx, mesh, verb, std)) // the text output was printed above
}

// reportAbsentNodes tells the user what a change means for the nodes that are down. They apply every change on their
// return except "empty", so that verb fails if a node is down without having been stopped.
func reportAbsentNodes(ctx context.Context, mesh *cluster.Cluster, verb string, std cli.Stdio) (failed error) {
	for _, a := range cluster.AbsentOf(mesh.Members(ctx)) {
		switch {
		case verb == "create", !a.Effects().Has(standing.MayHoldMessages):
		case verb != "empty":
			fmt.Fprintf(std.Err, "note: %v; it applies this when it returns\n", a)
		case !a.Effects().Has(standing.FailsActions):
			fmt.Fprintf(std.Err, "note: %v, and keeps any messages that it has\n", a)
		default:
			failed = errors.Join(failed, fmt.Errorf("%w, and keeps any messages that it has", a))
		}
	}
	return failed
}

func (c *change) text(kind string) string {
	name := c.Topic
	if c.Channel != "" {
		name = c.Channel + " of " + c.Topic
	}
	text := fmt.Sprintf("%s %s %s", c.Done, kind, name)
	if len(c.Nodes) > 0 {
		text += " on " + strings.Join(c.Nodes, ", ")
	}
	return text
}

func question(verb, object string) string { return capitalize(verb + " " + object + "?") }

// apply performs the action, and records in c what it took away and on which nodes. Calls to a lookup API stand for the
// whole mesh, so they are not listed as nodes.
func (c *change) apply(ctx context.Context, mesh *cluster.Cluster, act admin.Action) error {
	if err := checkExists(ctx, mesh, act); err != nil {
		return err
	}
	r, err := perform(ctx, mesh, act)
	c.Plan, c.Nodes = r.Plan, []string{}
	for _, n := range r.Nodes {
		if n.OK && !n.Lookups {
			c.Nodes = append(c.Nodes, n.Address)
		}
	}
	return err
}

func checkExists(ctx context.Context, mesh *cluster.Cluster, act admin.Action) error {
	if act.Kind == admin.CreateTopic || act.Kind == admin.CreateChannel {
		return nil
	}
	return mesh.CheckQueue(ctx, act.Topic, act.Channel)
}
