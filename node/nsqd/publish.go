package nsqd

import (
	"encoding/binary"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// destination is a topic that this connection publishes to.
type destination struct {
	name  string
	topic *queue.Topic // nil before the first publish

	// allowed is the principal that has last passed the check to publish here. The check is skipped
	// until the connection gets a new one.
	allowed *access.Principal

	// batch holds the gathered publishes to the topic. It is nil while there are none.
	batch *batch

	// delays caches the limits for DPUB. It is nil until they are first needed.
	delays *delayLimits

	// count is how many messages the connection has published to the topic, for /stats.
	count atomic.Uint64
}

// publish reads a PUB, DPUB or MPUB and gathers its messages.
func (c *conn) publish(k kind, topic, delay []byte) error {
	verb := kinds[k].verb
	if topic == nil || (k == dpub && delay == nil) {
		return fail(invalid, "%s insufficient number of parameters", verb).ofPublish(string(topic), api.RefusedInvalid)
	}
	if c.to == nil || c.to.name != string(topic) {
		if err := c.setDestination(verb, topic); err != nil {
			return err
		}
	}
	if k == mpub {
		return c.publishMany()
	}
	ms := int64(0)
	if k == dpub {
		var ok bool
		if ms, ok = parseNumber(delay); !ok {
			return fail(invalid, "%s could not parse timeout %s", verb, delay)
		}
		limit := c.server.o.MaxReqTimeout
		if ms > limit.Milliseconds() {
			limit = max(limit, c.delayLimits().maxDefer)
		}
		if ms < 0 || ms > limit.Milliseconds() {
			return c.refuseDelay(ms, limit)
		}
	}
	n, err := c.readSize(verb, "message body", c.server.o.MaxMsgSize)
	if err != nil {
		return err
	}
	var body []byte
	var own bool
	if c.needsLogin.Load() {
		err = c.in.skip(n) // as in a stock nsqd, the refusal follows the body
	} else {
		body, own, err = c.in.body(n)
	}
	if err != nil {
		return readFailure(err, badMessage, "%s failed to read message body", verb)
	}
	if c.server.o.Auth != nil {
		if err := c.mayPublish(verb); err != nil {
			return err
		}
	}
	if c.to.topic == nil {
		if err := c.openTopic(k); err != nil {
			return err
		}
	}
	var m message.Message
	if ms > 0 {
		if err := CheckTTL(time.Duration(ms)*time.Millisecond, c.delayLimits().longestTTL); err != nil {
			// Clients would send the message again after an E_DPUB_FAILED.
			return fail(invalid, "%s %v", verb, err).because(err).ofPublish(c.to.name, "")
		}
		m.Due = c.to.topic.Clock().Now() + ms*int64(time.Millisecond)
	}
	b := c.work.batchFor(c.to)
	if own {
		m.Body = immutable(body)
		b.messages = append(b.messages, m)
	} else {
		c.work.addBorrowed(b, m, body)
	}
	c.work.endCommand(b, k)
	return nil
}

// readSize reads and checks a size prefix. what names it in errors: "message body", or "body" for a whole command.
func (c *conn) readSize(verb, what string, limit int64) (int, error) {
	code, short := badMessage, "message"
	if what == "body" {
		code, short = badBody, "body"
	}
	b, _, err := c.in.next(4)
	if err != nil {
		return 0, readFailure(err, code, "%s failed to read %s size", verb, what)
	}
	n := int64(int32(binary.BigEndian.Uint32(b)))
	switch {
	case n <= 0:
		return 0, fail(code, "%s invalid %s size %d", verb, what, n)
	case n > limit:
		return 0, fail(code, "%s %s too big %d > %d", verb, short, n, limit)
	}
	return int(n), nil
}

// setDestination switches to the topic of the next publish. Pending publishes are stored first, unless they can share a
// write with it.
func (c *conn) setDestination(verb string, topic []byte) error {
	if !c.mayGatherMore() {
		if err := c.executeGathered(); err != nil {
			return err
		}
	}
	if c.to = c.published[string(topic)]; c.to != nil {
		return nil
	}
	name := string(topic)
	if !names.ValidTopic(name) {
		return invalidTopic(verb, name)
	}
	c.to = &destination{name: name}
	return nil
}

// openTopic finds or creates the topic at the first publish to it. Creating may take long, so pending answers are sent first.
func (c *conn) openTopic(k kind) error {
	if find := c.server.Find; find == nil || find(c.to.name) == nil {
		if err := c.flush(); err != nil {
			return err
		}
	}
	topic, err := c.server.broker.Topic(c.to.name)
	if errors.Is(err, queue.ErrNoAutoCreate) || errors.Is(err, queue.ErrNameConflict) {
		return fail(badTopic, "%s %v", kinds[k].verb, err).because(err).ofPublish(c.to.name, "")
	}
	if err != nil {
		return fail(kinds[k].failed, "%s failed %v", kinds[k].verb, err).because(err).ofPublish(c.to.name, "")
	}
	c.to.topic = topic
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.published == nil {
		c.published = map[string]*destination{}
	}
	c.published[c.to.name] = c.to
	return nil
}

// publishMany reads an MPUB. Only the sizes of its messages delimit it; the total size merely has to be in range,
// and so has the sum of the bodies.
func (c *conn) publishMany() error {
	if c.server.o.Auth != nil {
		if err := c.mayPublish("MPUB"); err != nil {
			return err
		}
	}
	if c.to.topic == nil {
		if err := c.openTopic(mpub); err != nil {
			return err
		}
	}
	size, err := c.readSize("MPUB", "body", c.server.o.MaxBodySize)
	if err != nil {
		return err
	}
	if n := c.work.addWhole(c.work.batchFor(c.to), c.in.unread, &c.server.o); n > 0 {
		c.in.unread = c.in.unread[n:]
	} else if err := c.addPieces(size); err != nil {
		return err
	}
	c.work.endCommand(c.to.batch, mpub)
	return nil
}

// maxMessages is how many messages fit in a body: each has a size and at least one byte.
func maxMessages(maxBodySize int64) int64 { return (maxBodySize - 4) / 5 }

// addWhole is the fast path for an MPUB whose body is all in b: it adds the messages without copying, and returns the
// bytes used. If a part is missing or wrong, it adds nothing and returns 0.
func (w *work) addWhole(into *batch, b []byte, o *Options) int {
	messages, borrowed, at := len(into.messages), len(w.borrowed), 4
	if len(b) < at {
		return 0
	}
	count := int64(int32(binary.BigEndian.Uint32(b)))
	if count <= 0 || count > maxMessages(o.MaxBodySize) {
		return 0
	}
	room := o.MaxBodySize
	for range count {
		n := int64(0)
		if len(b)-at >= 4 {
			n = int64(int32(binary.BigEndian.Uint32(b[at:])))
			at += 4
		}
		if n <= 0 || n > min(o.MaxMsgSize, room, int64(len(b)-at)) {
			into.messages, w.borrowed = into.messages[:messages], w.borrowed[:borrowed]
			return 0
		}
		w.addBorrowed(into, message.Message{}, b[at:at+int(n)])
		at += int(n)
		room -= n
	}
	return at
}

// addPieces reads the messages of an MPUB that has not fully arrived. They are published only when all are there, because one invalid
// message fails the whole command.
func (c *conn) addPieces(size int) error {
	c.in.beginUpload(c.server.o.MaxBodySize) // size may be wrong
	defer c.in.upload.complete()
	b, _, err := c.in.next(4)
	if err != nil {
		return readFailure(err, badBody, "MPUB failed to read message count")
	}
	count := int32(binary.BigEndian.Uint32(b))
	if count <= 0 || int64(count) > maxMessages(c.server.o.MaxBodySize) {
		return fail(badBody, "MPUB invalid message count %d", count)
	}
	w, bodies, total := c.work, slab{left: size}, int64(0)
	for i := range count {
		b, _, err := c.in.next(4)
		if err != nil {
			return readFailure(err, badMessage, "MPUB failed to read message(%d) body size", i)
		}
		n := int(int32(binary.BigEndian.Uint32(b)))
		if n <= 0 {
			return fail(badMessage, "MPUB invalid message(%d) body size %d", i, n)
		}
		if limit := c.server.o.MaxMsgSize; int64(n) > limit {
			return fail(badMessage, "MPUB message too big %d > %d", n, limit)
		}
		if total += int64(n); total > c.server.o.MaxBodySize {
			return fail(badBody, "MPUB body too big %d > %d", total, c.server.o.MaxBodySize)
		}
		b, own, err := c.in.next(n)
		if err != nil {
			return readFailure(err, badMessage, "MPUB failed to read message body")
		}
		body := ""
		if own {
			body = immutable(b)
		} else {
			body = bodies.copy(b)
		}
		w.pieces = append(w.pieces, message.Message{Body: body})
	}
	into := w.batchFor(c.to) // only now: earlier publishes may have been stored meanwhile
	into.messages = append(into.messages, w.pieces...)
	clear(w.pieces)
	w.pieces = w.pieces[:0]
	return nil
}

// slab copies bodies into a few allocations, none larger than one body or one read buffer.
type slab struct {
	// chunk is the allocation that is being filled. It is replaced when it is full, and never grown.
	chunk strings.Builder

	// left is the announced size of the MPUB less the bodies copied so far. It only sizes the next
	// chunk.
	left int
}

// copy returns a copy of body, which shares its allocation with other bodies of the same MPUB.
func (s *slab) copy(body []byte) string {
	if s.chunk.Len()+len(body) > s.chunk.Cap() {
		s.chunk = strings.Builder{}
		s.chunk.Grow(max(len(body), min(s.left, sharedBuffer)))
	}
	s.left -= len(body)
	start := s.chunk.Len()
	s.chunk.Write(body)
	return s.chunk.String()[start:]
}
