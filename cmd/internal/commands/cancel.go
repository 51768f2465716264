package commands

import (
	"cmp"
	"context"
	"fmt"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/client"
)

const cancelManual = `nsqmesh message cancel removes a job from all channels, by the id in its body.
It needs the setting replace or unique on the topic, and the right to publish.
Under replace, you reschedule a job by publishing it again.

usage: nsqmesh message cancel [options] TOPIC ID

    nsqmesh policy change reminders replace=/id

    nsqmesh pub reminders --defer=30m --message='{"id": "cart-17"}'

    nsqmesh message cancel reminders cart-17

It prints one of these results:

    cancelled   the job will not be delivered (exit status 0)
    running     a consumer has it; it runs on, and is not retried (status 1)
    unknown     it is finished, was cancelled before or never existed (status 1)

With --interrupt, a worker over HTTP ends a running job within seconds, and the
status is 0. A consumer over TCP cannot be interrupted.

ID is the field's value without JSON's quotes and escapes, at most 4,096 bytes.
Several fields are written as in CSV, such as shop,7. Put -- before an id that
begins with a dash. For the ids of 16 hex digits that nsqmesh message list
shows, use nsqmesh message drop.
`

// Cancel returns the command that cancels a job.
func Cancel() cli.Command {
	return cli.ToolCommand("message cancel", "cancel a job, by the id in its body", cancelManual, func(f *cli.Flags) cli.Run {
		t := &cancelTool{routeFlags: newRouteFlags(f, "TCP `address` of a node to ask; repeat for more")}
		f.Add(&cli.Once{Text: &t.topic}, "topic", "`topic` of the job")
		f.Add(&t.interrupt, "interrupt", "also stop a worker that is running the job over HTTP")
		f.CountsWords = true // --topic takes the place of a word
		return t.run
	})
}

type cancelTool struct {
	*routeFlags
	topic     string
	interrupt bool
}

// cancellation is the output of message cancel.
type cancellation struct {
	Topic  string              `json:"topic"`
	ID     string              `json:"id"`
	Result client.Cancellation `json:"result"`
}

func (t *cancelTool) run(ctx context.Context, words []string, std cli.Stdio) error {
	if t.topic == "" && len(words) > 0 {
		t.topic, words = words[0], words[1:]
	}
	switch {
	case len(words) != 1:
		return cli.WrongUsage("name a topic and one id: nsqmesh message cancel TOPIC ID")
	case !names.ValidTopic(t.topic):
		return cli.WrongUsage("no topic can have the name %q; a cancel is for all channels of one topic", t.topic)
	case words[0] == "" || len(words[0]) > names.MaxJobID:
		return cli.WrongUsage("an id has 1 to %d bytes", names.MaxJobID)
	}
	id := words[0]
	result, err := t.cancel(ctx, std, id)
	// The id is first tried as it is, because that of a job may have any bytes.
	if trimmed := withoutCR(id); result == client.UnknownJob && trimmed != id && trimmed != "" {
		id = trimmed
		result, err = t.cancel(ctx, std, id)
	}
	if err != nil {
		return err
	}
	shown := std.Show(cancellation{t.topic, id, result}, func(std cli.Stdio) { fmt.Fprintln(std.Out, result) })
	switch result {
	case client.Cancelled:
		return shown
	case client.Running:
		if t.interrupt {
			return shown
		}
		return cmp.Or(shown, fmt.Errorf("a consumer already has the job %q; it runs on, and is not retried", id))
	}
	return cmp.Or(shown, cli.NotFound("no unfinished job of %s has the id %q", t.topic, id))
}

// cancel takes the way of nsqmesh pub, so it works through the same ports and with the same logins.
func (t *cancelTool) cancel(ctx context.Context, std cli.Stdio, id string) (result client.Cancellation, err error) {
	r, _, err := t.findRoute(ctx, std, "cancel", t.topic)
	if err != nil {
		return "", err
	}
	defer r.pool.close()
	err = r.try(ctx, func(node string) error {
		p, err := r.pool.producer(node)
		if err == nil && t.interrupt {
			result, err = p.WithContext(ctx).Interrupt(t.topic, id)
		} else if err == nil {
			result, err = p.WithContext(ctx).Cancel(t.topic, id)
		}
		return explainLogin(err)
	})
	return result, err
}
