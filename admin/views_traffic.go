package admin

import (
	"context"
	"net/http"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// Traffic has only the counters of topics and channels. It costs one request to each node, so a command can poll it.
type Traffic struct {
	Coverage
	Topics   []TopicRow   `json:"topics"`
	Channels []ChannelRow `json:"channels"`

	// Flows has the counters of each node that answers, by its address.
	Flows map[string][]Flow `json:"flows"`
}

// Flow has what rates are computed from, of a channel or a topic's own queue on one node. Sums would not do: a node that starts or stops
// would look like traffic.
type Flow struct {
	Topic string `json:"topic"`

	// Channel is empty for the topic's own queue.
	Channel string `json:"channel"`

	// Messages counts those received since the node started.
	Messages int64 `json:"messages"`

	Depth int64 `json:"depth"`
}

// showTraffic serves only the counters of all topics, or of ?topic= and ?channel=, cheaply enough for polling. A node
// that is down contributes its last known ones.
func (a *Admin) showTraffic(req *http.Request) (any, error) {
	ctx := req.Context()
	topic := req.URL.Query().Get("topic")
	channel := req.URL.Query().Get("channel")
	if topic != "" {
		if err := a.allowView(ctx, topic); err != nil {
			return nil, err
		}
	}
	members, err := a.members(ctx)
	if err != nil {
		return nil, err
	}
	target := "/stats" + Query("format", "json", "include_clients", "false", "include_mem", "false", "journals", "true", "topic", topic, "channel", channel)
	replies := askAll[statsAnswer](ctx, a, members, target)
	t := &Traffic{Coverage: replies.coverage(""), Flows: map[string][]Flow{}}
	t.Uncounted = gapsIn(replies).OfTopics(UserOf(ctx).Sees)
	sums := newAggregator(0)
	for _, r := range replies {
		m, counters := r.member, r.value.only(topicFilterOf(ctx))
		m.Answers = r.err == nil
		if m.Answers {
			t.Flows[m.addressOrID()] = flowsOf(counters)
		} else {
			counters = a.lastCountersOf(ctx, m, topic, channel)
		}
		sums.addNode(m, statsPair{now: counters})
	}
	t.Topics, t.Channels = sums.rows(&Safeties{}, nil, &stuckDetector{})
	return t, nil
}

// lastCountersOf returns the last known counters of a member that is down. An empty topic or channel means all.
func (a *Admin) lastCountersOf(ctx context.Context, m *member, topic, channel string) *statsAnswer {
	if m.reachable() { // the member hangs, and building a state would wait for it again
		return &statsAnswer{}
	}
	s, err := a.State(WithUser(context.Background(), UserOf(ctx))) // the cache will do, because those numbers do not change
	if err != nil {
		return &statsAnswer{}
	}
	away := s.members.named(m.Name)
	stats, seen := s.stats[away]
	if !seen || away.reachable() {
		return &statsAnswer{}
	}
	part := stats.now.only(func(name string) bool { return topic == "" || name == topic })
	for i := range part.Topics {
		t := &part.Topics[i]
		t.Channels = filter(t.Channels, func(c api.Channel) bool { return channel == "" || c.Name == channel })
	}
	return part
}

// flowsOf returns the message count and depth of each queue on one node, from which a polling command computes rates.
func flowsOf(counters *statsAnswer) []Flow {
	flows := []Flow{}
	for i := range counters.Topics {
		t := &counters.Topics[i]
		flows = append(flows, Flow{t.Name, "", t.MessageCount, t.Depth})
		for k := range t.Channels {
			c := &t.Channels[k]
			flows = append(flows, Flow{t.Name, c.Name, c.MessageCount, c.Depth})
		}
	}
	return flows
}
