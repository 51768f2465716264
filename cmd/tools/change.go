package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/node/names"
)

const topicManual = `nsqmesh topic shows, creates, deletes, pauses and empties topics, on all nodes.

usage: nsqmesh topic info TOPIC          safety, channels, consumers and policy
       nsqmesh topic create TOPIC...     each node creates it on first use
       nsqmesh topic delete TOPIC...     with its channels and messages
       nsqmesh topic pause TOPIC...      stop passing messages to its channels
       nsqmesh topic unpause TOPIC...    resume passing them
       nsqmesh topic empty TOPIC...      drop the messages in the topic queue

    nsqmesh topic info orders

    nsqmesh topic create orders refunds

    nsqmesh topic delete orders

nsqmesh topic list lists them. Messages that wait in a channel belong to the
channel: nsqmesh channel empty drops those.
`

const channelManual = `nsqmesh channel creates, deletes, pauses and empties channels, on all nodes.

usage: nsqmesh channel create TOPIC CHANNEL...     it gets messages from now on
       nsqmesh channel delete TOPIC CHANNEL...     with its messages
       nsqmesh channel pause TOPIC CHANNEL...      stop delivering messages
       nsqmesh channel unpause TOPIC CHANNEL...    resume delivering
       nsqmesh channel empty TOPIC CHANNEL...      drop all of its messages

    nsqmesh channel create orders/billing

    nsqmesh channel pause orders/billing

nsqmesh channel list shows them. nsqmesh message drop takes single messages out.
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
		return cluster.NewFlags().Add(f).With(changeTool{kind}.run)
	})
}

type changeTool struct{ kind string } // topic or channel

// change is the result for one topic or channel.
type change struct {
	Done    string   `json:"done"` // created, deleted, paused, unpaused or emptied
	Topic   string   `json:"topic"`
	Channel string   `json:"channel,omitempty"`
	Nodes   []string `json:"nodes"` // HTTP addresses of the nodes that had it
}

var doneWords = map[string]string{"create": "created", "delete": "deleted", "pause": "paused", "unpause": "unpaused", "empty": "emptied"}

func (t changeTool) run(ctx context.Context, mesh *cluster.Cluster, words []string, std cli.Stdio) error {
	if words[0] == "info" {
		return showTopic(ctx, mesh, words[1], std)
	}
	var all []change
	if t.kind == "topic" {
		for _, name := range words[1:] {
			all = append(all, change{Topic: name})
		}
	} else {
		for _, name := range words[2:] {
			all = append(all, change{Topic: words[1], Channel: name})
		}
	}
	for _, c := range all {
		if !names.ValidTopic(c.Topic) {
			return cli.WrongUsage("no topic can have the name %q", c.Topic)
		}
		if t.kind == "channel" && !names.ValidChannel(c.Channel) {
			return cli.WrongUsage("no channel can have the name %q", c.Channel)
		}
	}
	for i := range all {
		err := t.change(ctx, mesh, words[0], &all[i])
		if err := cli.Done(std, err, "%s", all[i].text(t.kind)); err != nil {
			return err
		}
	}
	return cmp.Or(std.Show(all, func(cli.Stdio) {}), nameAbsent(ctx, mesh, words[0], std)) // the text output was printed above
}

// nameAbsent says what a change means for the nodes that are down. Only emptying does not reach them.
func nameAbsent(ctx context.Context, mesh *cluster.Cluster, verb string, std cli.Stdio) (failed error) {
	for _, a := range cluster.AbsentOf(mesh.Members(ctx)) {
		switch {
		case verb == "create", a.Empty:
		case verb != "empty":
			fmt.Fprintf(std.Err, "note: %v; it applies this when it returns\n", a)
		case a.Stopped():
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

// change applies verb to the lookups, which hold the names, and then to each node that has the topic. Mesh members propagate
// changes, but stock nsqds do not, and emptying affects only the node that is called.
func (t changeTool) change(ctx context.Context, mesh *cluster.Cluster, verb string, c *change) error {
	c.Done, c.Nodes = doneWords[verb], []string{}
	topic, unknown, err := mesh.Ask(ctx, "/lookup", url.Values{"topic": {c.Topic}})
	switch {
	case err != nil:
		return err
	case verb == "create":
	case unknown:
		return cli.NotFound("there is no topic %s", c.Topic)
	case c.Channel != "" && !slices.Contains(topic.Channels, c.Channel):
		return cli.NotFound("topic %s has no channel %s (there are: %s)", c.Topic, c.Channel, strings.Join(topic.Channels, ", "))
	}
	query := url.Values{"topic": {c.Topic}}
	if c.Channel != "" {
		query.Set("channel", c.Channel)
	}
	switch verb {
	case "empty":
		query.Set("scope", "local") // so that a home is emptied once
	case "delete":
		query.Set("scope", "mesh")
	}
	post := func(addresses []string) (done []string, err error) {
		errs := cluster.InParallel(len(addresses), func(i int) error {
			return mesh.API.Post(ctx, addresses[i], "/"+t.kind+"/"+verb, query, nil, nil)
		})
		for i, err := range errs {
			if err == nil {
				done = append(done, addresses[i])
			} else if cluster.IsNotFound(err) {
				errs[i] = nil // already deleted through another node
			}
		}
		return done, errors.Join(errs...)
	}
	if verb == "create" || verb == "delete" {
		lookups, _ := mesh.Watch(ctx) // the given ones come first
		if _, err := post(lookups[:len(mesh.Lookupds)]); err != nil {
			return err
		}
	}
	if verb == "create" && t.kind == "topic" {
		return nil // as in stock NSQ, a node creates it with the first message
	}
	addresses, errNoPort := httpAddresses(topic.Producers)
	if len(addresses) == 0 && (verb == "pause" || verb == "unpause") { // any node propagates it, also to nodes that get the topic later
		nodes, err := mesh.Nodes(ctx)
		if err != nil {
			return err
		}
		if addresses, err = httpAddresses(nodes); len(addresses) == 0 {
			return err
		}
		addresses = addresses[:1]
	}
	done, err := post(addresses)
	c.Nodes = append(c.Nodes, done...)
	if verb == "empty" {
		return errors.Join(err, errNoPort)
	}
	return err
}

// httpAddresses returns the HTTP addresses of nodes, and an error that names those that have none.
func httpAddresses(nodes []cluster.Producer) (addresses []string, err error) {
	for _, n := range nodes {
		if n.HTTP() == "" {
			err = errors.Join(err, fmt.Errorf("node %s has no HTTP port", n.TCP()))
		} else {
			addresses = append(addresses, n.HTTP())
		}
	}
	return addresses, err
}
