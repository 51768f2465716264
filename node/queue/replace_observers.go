package queue

import (
	"crypto/sha256"
	"math"

	"github.com/nsqmesh/nsqmesh/node/field"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// outdated says which copies of an observer were replaced or cancelled, since no journal knows of them. Finding a copy
// means reading all, so the ids are gathered until that pays. Channel.mu guards it.
type outdated struct {
	field field.Field
	marks marks
	added int // marks since the last search
}

// marks is keyed by a digest of the id.
type marks map[[sha256.Size]byte]mark

// mark revokes the messages with one id that are older than a message.
type mark struct {
	before message.ID
	why    message.Revoked
}

// readsPerMark is how many messages a search may read for each mark that it frees.
const readsPerMark = 16

func (o *outdated) keyOf(m *message.Message) (key [sha256.Size]byte, presence field.Presence) {
	id, presence := o.field.Value(m.Body)
	return sha256.Sum256([]byte(id)), presence
}

func (o *outdated) covers(m *message.Message) message.Revoked {
	if key, presence := o.keyOf(m); presence.Given() && m.ID < o.marks[key].before {
		return o.marks[key].why
	}
	return message.NotRevoked
}

// replaceInObservers revokes the copies that a client's batch replaces, before the observers get it.
func (r *route) replaceInObservers(batch []message.Message) {
	if len(r.observers) == 0 || !replaces(r.policy) {
		return
	}
	news := outdated{field: r.policy.Replace, marks: marks{}}
	for i := range batch {
		if id, presence := news.field.JobID(batch[i].Body, r.policy.RequireFields); presence == field.Set {
			news.marks[sha256.Sum256([]byte(id))] = mark{batch[i].ID, message.ByReplace}
		}
	}
	for _, c := range r.observers {
		c.outdate(news)
	}
}

func (t *Topic) cancelInObservers(r *route, id string) {
	now := make([]message.Message, 1)
	t.ids.Number(now, t.Clock().Now())
	for _, c := range r.observers {
		c.outdate(outdated{field: r.policy.Replace, marks: marks{sha256.Sum256([]byte(id)): {now[0].ID, message.ByCancel}}})
	}
}

// outdate revokes some copies of an observer.
func (c *Channel) outdate(news outdated) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	v, o := c.view, &c.view.outdated
	held := int(c.contents.countLoaded(everything)) + v.later.Len()
	awaitsBacklog := v.backlog != nil && o.added < laterMessages // the marks must outlast it
	if o.field != news.field || (o.added*readsPerMark > held && !awaitsBacklog) {
		*o = outdated{field: news.field, marks: c.dropOutdated()}
	}
	for key, m := range news.marks {
		if m.before > o.marks[key].before {
			o.marks[key] = m
		}
	}
	o.added += len(news.marks)
}

// dropOutdated drops the revoked copies of an observer, and returns the marks of those that are in flight. c.mu is held.
func (c *Channel) dropOutdated() marks {
	q, o, kept := &c.contents, &c.view.outdated, marks{}
	c.view.later.Extract(math.MaxInt, c.isRevoked)
	c.dropAllRevoked(q.take(selection{states: notInFlight, wants: c.isRevoked}))
	for _, m := range q.list(selection{states: isInFlight, wants: c.isRevoked}) {
		key, _ := o.keyOf(&m)
		kept[key] = o.marks[key]
	}
	return kept
}
