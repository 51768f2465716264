package httpapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func (a *Nsqd) addTopics(r *router) {
	m := a.Metadata
	r.api("POST", "/topic/create", ofTopic(access.Manage), onTopic(errInvalidTopic, m.CreateTopic))
	r.api("POST", "/topic/delete", ofTopic(access.Manage), onTopic(nil, m.DeleteTopic))
	r.api("POST", "/topic/empty", ofTopic(access.Manage), onTopic(errInvalidTopic, func(ctx context.Context, topic string) error {
		return m.Empty(ctx, topic, "")
	}))
	r.api("POST", "/channel/create", createsChannel, createFrom(onChannel(m.CreateChannel), a.Node))
	r.api("POST", "/channel/replay", replays, replay(a.Node))
	r.route("GET", "/messages", ofTopic(access.Consume), r.logged(a.messages))
	r.api("POST", "/channel/delete", ofChannel(access.Manage), onChannel(m.DeleteChannel))
	r.api("POST", "/channel/empty", ofChannel(access.Manage), onChannel(m.Empty))
	for verb, paused := range map[string]bool{"pause": true, "unpause": false} {
		r.api("POST", "/topic/"+verb, ofTopic(access.Pause), onTopic(nil, func(ctx context.Context, topic string) error {
			return m.PauseTopic(ctx, topic, paused)
		}))
		r.api("POST", "/channel/"+verb, ofChannel(access.Pause), onChannel(func(ctx context.Context, topic, channel string) error {
			return m.PauseChannel(ctx, topic, channel, paused)
		}))
	}
}

// onTopic acts on the topic of a request, whose name is checked as params.topic does. Names are copied, so that a topic that is created
// does not keep the request in memory.
func onTopic(invalid error, act func(ctx context.Context, topic string) error) handler {
	return func(req *http.Request, q *params) (any, error) {
		topic := q.topic(invalid)
		if q.err != nil {
			return nil, q.err
		}
		return nil, act(scope(req.Context(), q), strings.Clone(topic))
	}
}

func onChannel(act func(ctx context.Context, topic, channel string) error) handler {
	return func(req *http.Request, q *params) (any, error) {
		topic, channel := q.channel()
		if q.err != nil {
			return nil, q.err
		}
		return nil, act(scope(req.Context(), q), strings.Clone(topic), strings.Clone(channel))
	}
}

// scope returns a context for the whole mesh, or for this node alone if the request has scope=local.
func scope(ctx context.Context, q *params) context.Context {
	if q.Get("scope") == "local" {
		return node.Alone(ctx)
	}
	return ctx
}

// findTopic returns the local topic that a request names, or records an error in q.
func (a *Nsqd) findTopic(q *params) *queue.Topic {
	topic := a.Queues.FindTopic(q.required("topic"))
	if topic == nil {
		q.fail(queue.ErrTopicNotFound)
	}
	return topic
}

// findChannel is findTopic for a channel.
func (a *Nsqd) findChannel(q *params) *queue.Channel {
	_, name := q.channel()
	topic := a.findTopic(q)
	if q.err != nil {
		return nil
	}
	channel := topic.FindChannel(name)
	if channel == nil {
		q.fail(queue.ErrChannelNotFound)
	}
	return channel
}
