package commands

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/client"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const tailManual = `nsqmesh tail prints the messages of topics, each with a newline, as they arrive.

usage: nsqmesh tail [options] TOPIC...

    nsqmesh tail orders
        the messages that wait in the topic, then new ones, until Ctrl-C

    nsqmesh tail -n 10 orders refunds --print-topic
        ten messages of two topics, each line with its topic

    nsqmesh tail orders -o json | jq -r .body
        with id, time, attempts and node, one JSON object a line

    nsqmesh tail orders/billing --consume
        take the messages of a channel; --create makes a new one, which stays

    nsqmesh tail orders --from=15m --until=5m
        the retained messages of that period, without a channel; without --until
        it continues with new messages

Without a channel it only looks: it gets copies, and all messages stay for the
topic's channels, or for its first one. From a channel it removes exactly the
messages that it prints, so it needs --consume unless that one is ephemeral.
nsqmesh message list shows the messages of a channel, and removes none.
`

func Tail() cli.Command {
	return cli.ToolCommand("tail", "print the messages of topics", tailManual, func(f *cli.Flags) cli.Run {
		channel := fmt.Sprintf("tail%06d#ephemeral", rand.IntN(1_000_000))
		t := &tailTool{source: newSource(f, "tail", channel, historyTimeout)}
		t.source.consent = cli.NewConsent(f)
		f.Lookup("channel").DefValue = "tailNNNNNN#ephemeral"
		f.Add(&t.limit, "n", "exit after this `number` of messages; 0 means no limit", cli.NotNegative)
		f.Add(&t.consume, "consume", "remove the printed messages from the channel, so that its other consumers never get them")
		f.Add(&t.printTopic, "print-topic", "print the topic before each message")
		f.Add(&t.from, "from", "begin in the past, at this `point`: start, a time such as 15m, yesterday or 09:00, or the id of a message; for topics that retain messages")
		f.Add(&t.until, "until", "end at this `point`; with --from")
		return t.run
	})
}

type tailTool struct {
	source     *source
	limit      int
	consume    bool
	printTopic bool
	from       cli.Point
	until      cli.Point
}

// run prints messages as a consumer of a channel or, with --from, reads them from the topics' retained history.
func (t *tailTool) run(ctx context.Context, words []string, std cli.Stdio) error {
	t.source.queues.AddTopics(words...)
	switch err := t.source.read(nil); { // checks the topics and the channel; no words are left to parse
	case err != nil:
		return err
	case len(t.source.topics) == 0:
		return cli.WrongUsage("--topic required")
	case t.from.Given && len(t.source.cluster.Nodes) > 0:
		return cli.WrongUsage("--from reads from all nodes, so it cannot be combined with --nsqd-tcp-address")
	case t.from.Given:
		return t.source.cluster.With(t.printHistory)(ctx, nil, std)
	case t.until.Given:
		return cli.WrongUsage("--until needs --from")
	case !t.consume && !names.Ephemeral(t.source.channel):
		name := t.source.topics[0] + "/" + t.source.channel
		return cli.WrongUsage("this would remove messages from %s: add --consume, or only look at them with nsqmesh message list %s", name, name)
	case t.limit > 0:
		t.source.maxInFlight = min(t.source.maxInFlight, t.limit)
	}
	for _, topic := range t.source.topics {
		if err := queue.CheckConsumable(topic); err != nil { // the consumer would try again for good
			return err
		}
	}
	if err := t.source.open(ctx, std); err != nil {
		return err
	}
	// A stock nsqd gives a topic's backlog to its first channel, and tail's ephemeral one would drop it.
	if names.Tail(t.source.channel) && len(t.source.lookupds) > 0 {
		if err := checkBacklogs(ctx, t.source.mesh, t.source.topics); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	p := &printer{tool: t, std: std, left: t.limit, end: cancel}
	t.source.refused = cancel
	const handlers = 1
	err := t.source.run(ctx, handlers, p.print)
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// printer prints messages of all topics, one at a time.
type printer struct {
	tool *tailTool
	end  context.CancelCauseFunc

	mu     sync.Mutex
	std    cli.Stdio
	left   int // how many more to print, if there is a limit
	failed bool
}

// print prints and finishes a message. A message that it does not print goes back at once, and keeps its attempts.
func (p *printer) print(topic string, m *nsq.Message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	atLimit := p.tool.limit > 0 && p.left == 0
	if p.failed || atLimit {
		client.Return(m)
		return
	}
	if _, err := p.std.Out.Write(p.tool.line(newMessage(topic, m), p.std.JSON)); err != nil {
		p.failed = true
		client.Return(m)
		p.end(fmt.Errorf("print message: %w", err))
		return
	}
	m.Finish()
	p.left--
	if p.left == 0 { // without a limit it is negative
		p.end(nil)
	}
}

// line formats a message for output. Despite its name, m.Base64 holds the raw bytes of a body that is not UTF-8.
func (t *tailTool) line(m *message, asJSON bool) []byte {
	if asJSON {
		line, _ := json.Marshal(m) // nothing in it can fail
		return append(line, '\n')
	}
	var line []byte
	if t.printTopic {
		line = append(line, m.Topic+" | "...)
	}
	if m.Body != nil {
		line = append(line, *m.Body...)
	}
	return append(append(line, m.Base64...), '\n')
}

// message is a line of tail's JSON output, and of a node's /messages, which omits the attempts. It preserves every byte of the body.
type message struct {
	Topic     string    `json:"topic"`
	ID        string    `json:"id"`
	Timestamp time.Time `json:"timestamp"`
	Attempts  uint16    `json:"attempts"`
	Node      string    `json:"node"`
	Body      *string   `json:"body,omitempty"`
	Base64    []byte    `json:"body_base64,omitempty"` // for a body that is not valid UTF-8
}

func newMessage(topic string, m *nsq.Message) *message {
	line := &message{Topic: topic, ID: string(m.ID[:]), Timestamp: time.Unix(0, m.Timestamp).UTC(), Attempts: m.Attempts, Node: m.NSQDAddress}
	if text := string(m.Body); utf8.ValidString(text) {
		line.Body = &text
	} else {
		line.Base64 = m.Body
	}
	return line
}
