package queue

import (
	"github.com/nsqmesh/nsqmesh/node/field"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// PutTick is like Put for the tick of a schedule, and lets the caller wrap the write to the topic's home. A tick is
// never a duplicate, and replaces nothing.
func (t *Topic) PutTick(body string, wrap func(Stream) Stream) error {
	t.publishing.RLock()
	defer t.publishing.RUnlock()
	r := *t.route.Load()
	if r.sink == nil || r.policy == nil {
		return ErrNoJournal
	}
	plain := *r.policy
	plain.Dedupe, plain.Replace = field.Field{}, field.Field{}
	r.policy, r.sink = &plain, wrap(r.sink)
	return t.publishBy(&r, []message.Message{{Body: body}}, client, Replaced{})
}
