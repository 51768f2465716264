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
	r.api(opCreateTopic, ofTopic(access.Manage), onTopic(errInvalidTopic, m.CreateTopic))
	r.api(opDeleteTopic, ofTopic(access.Manage), localForStockTools(onTopic(nil, m.DeleteTopic)))
	r.api(opEmptyTopic, ofTopic(access.Manage), onTopic(errInvalidTopic, func(ctx context.Context, topic string) error {
		return m.Empty(ctx, topic, "")
	}))
	r.api(opCreateChannel, createsChannel, createFrom(onChannel(m.CreateChannel), a.Node))
	r.api(opReplayChannel, replays, replay(a.Node))
	r.route(opReadMessages, ofTopic(access.Consume), r.logged(a.messages))
	r.api(opDeleteChannel, ofChannel(access.Manage), onChannel(m.DeleteChannel))
	r.api(opEmptyChannel, ofChannel(access.Manage), onChannel(m.Empty))
	r.api(opPauseTopic, ofTopic(access.Pause), a.pauseTopic(true))
	r.api(opUnpauseTopic, ofTopic(access.Pause), a.pauseTopic(false))
	r.api(opPauseChannel, ofChannel(access.Pause), a.pauseChannel(true))
	r.api(opUnpauseChannel, ofChannel(access.Pause), a.pauseChannel(false))
}

func (a *Nsqd) pauseTopic(paused bool) handler {
	return onTopic(nil, func(ctx context.Context, topic string) error { return a.Metadata.PauseTopic(ctx, topic, paused) })
}

func (a *Nsqd) pauseChannel(paused bool) handler {
	return onChannel(func(ctx context.Context, topic, channel string) error {
		return a.Metadata.PauseChannel(ctx, topic, channel, paused)
	})
}

// onTopic acts on the topic of a request, whose name is checked as params.topic does. Names are copied, so that a topic that is created
// does not keep the request in memory.
func onTopic(invalid error, act func(ctx context.Context, topic string) error) handler {
	return func(req *http.Request, q *params) (any, error) {
		topic := q.topic(invalid)
		q.checkScope()
		if q.err != nil {
			return nil, q.err
		}
		return nil, act(scope(req.Context(), q), strings.Clone(topic))
	}
}

func onChannel(act func(ctx context.Context, topic, channel string) error) handler {
	return func(req *http.Request, q *params) (any, error) {
		topic, channel := q.channel()
		q.checkScope()
		if q.err != nil {
			return nil, q.err
		}
		return nil, act(scope(req.Context(), q), strings.Clone(topic), strings.Clone(channel))
	}
}

// scope returns a context with the scope that the request states, if any.
func scope(ctx context.Context, q *params) context.Context {
	switch q.Get("scope") {
	case "local":
		return node.Alone(ctx)
	case "mesh":
		return node.Everywhere(ctx)
	}
	return ctx
}

var errInvalidScope = &apiError{http.StatusBadRequest, "INVALID_SCOPE: scope must be local or mesh"}

// checkScope keeps a misspelt scope=local from changing the whole mesh.
func (p *params) checkScope() {
	if s := p.Get("scope"); s != "" && s != "local" && s != "mesh" {
		p.fail(errInvalidScope)
	}
}

// localForStockTools makes this node the default scope for stock nsqadmin, which is known by its Accept header. It visits every nsqd that
// it means, and deletes a topic on a single one even if the tombstone before has failed.
func localForStockTools(next handler) handler {
	return func(req *http.Request, q *params) (any, error) {
		if strings.Contains(req.Header.Get("Accept"), "application/vnd.nsq") {
			req = req.WithContext(node.Alone(req.Context()))
		}
		return next(req, q)
	}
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
