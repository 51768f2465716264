package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Traces returns the traces that a channel's workers have sent to any node. A channel that does not exist
// has none, which is no error, because its dead letters outlive it.
func (a *Admin) Traces(ctx context.Context, topic, channel string) (*TraceList, error) {
	return a.traces(ctx, topic, channel, nil)
}

// TracesOfErrors is like Traces, but asks only for the traces of some of the channel's latest errors.
func (a *Admin) TracesOfErrors(ctx context.Context, of api.QueueName, failures []api.Failure) (*TraceList, error) {
	var texts []string
	for _, f := range failures {
		if f.Error != "" { // a timeout has neither a text nor a trace
			texts = append(texts, f.Error)
		}
	}
	if len(texts) == 0 {
		return mergeTraces(nil), nil
	}
	return a.traces(ctx, of.Topic, of.Channel, texts)
}

// traces asks the nodes for the traces with one of some short errors, or for all if there are none.
func (a *Admin) traces(ctx context.Context, topic, channel string, shortErrors []string) (*TraceList, error) {
	if err := a.Allow(ctx, access.Need{Rights: access.Consume, Topic: topic, Channel: channel}); err != nil {
		return nil, err
	}
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	mayHaveSome := filter(s.members.withoutStock(), func(m *member) bool { return !m.Answers || m.hasTopic(topic) })
	q := Params("topic", topic, "channel", channel)
	q["error"] = shortErrors
	return mergeTraces(askAll[api.Traces](ctx, a, mayHaveSome, "/channel/traces?"+q.Encode())), nil
}

// mergeTraces returns the latest example of each trace. Unlike a Coverage, it also names the nodes that
// were stopped on purpose, because no other node has their traces.
func mergeTraces(answers replies[api.Traces]) *TraceList {
	list := &TraceList{Traces: []api.Trace{}, Missing: []api.Unsearched{}}
	var all []api.Trace
	for _, r := range answers {
		switch {
		case r.err == nil:
			all = append(all, r.value.Traces...)
		case !lacksQueue(r.err):
			list.Missing = append(list.Missing, api.Unsearched{Node: r.member.Name, Reason: r.err.Error()})
		}
	}
	slices.SortStableFunc(all, func(x, y api.Trace) int { return y.Time.Compare(x.Time) })
	seen := map[string]bool{}
	for _, t := range all {
		if seen[t.Fingerprint] {
			continue
		}
		seen[t.Fingerprint] = true
		t.Text = safetext.Lines(t.Text)
		makeOneLine(&t.Reason, &t.Error, &t.ID, &t.Worker)
		list.Traces = append(list.Traces, t)
	}
	return list
}

// lacksQueue reports whether a node has answered that it does not have the topic or channel.
func lacksQueue(err error) bool {
	return strings.Contains(err.Error(), errNoTopic.text) || strings.Contains(err.Error(), errNoChannel.text)
}
