package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/plaintext"
)

// Traces returns the traces that a channel's workers have sent to any node. A channel that does not exist
// has none, which is no error, because its dead letters outlive it.
func (a *Admin) Traces(ctx context.Context, topic, channel string) (*TraceList, error) {
	if err := a.Allow(ctx, access.Need{Rights: access.Consume, Topic: topic, Channel: channel}); err != nil {
		return nil, err
	}
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	mayHaveSome := filter(s.members.withoutStock(), func(m *member) bool { return !m.Answers || m.hasTopic(topic) })
	return mergeTraces(askAll[api.Traces](ctx, a, mayHaveSome, "/channel/traces"+Query("topic", topic, "channel", channel))), nil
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
		t.Text = plaintext.Lines(t.Text)
		makeOneLine(&t.Reason, &t.Error, &t.ID, &t.Worker)
		list.Traces = append(list.Traces, t)
	}
	return list
}

// lacksQueue reports whether a node has answered that it does not have the topic or channel.
func lacksQueue(err error) bool {
	return strings.Contains(err.Error(), errNoTopic.text) || strings.Contains(err.Error(), errNoChannel.text)
}
