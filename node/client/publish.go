package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/names"
)

// ErrUnconfirmed is wrapped by the error of a publish that a node got and never answered, or failed
// to store completely: the message may have been published, so publishing it again can create a
// duplicate. Check for it with [errors.Is].
var ErrUnconfirmed = errors.New("the message may have been published")

// publish is one call of a program: a message, several of a MultiPublish, or a cancel with its id as the body.
type publish struct {
	pool    *sync.Pool
	ctx     context.Context
	command command
	topic   string
	body    []byte

	// bodies takes the place of body in a MultiPublish.
	bodies [][]byte

	// delay counts only in a DeferredPublish.
	delay time.Duration

	// result gets the outcome of a synchronous call. It is buffered, because the caller may have left.
	result chan error

	// async is set if the caller does not wait. The outcome then goes to done, together with args,
	// unless done is nil.
	async bool
	done  chan *nsq.ProducerTransaction
	args  []any

	// group counts this publish in producer.unordered until it is freed. It is nil unless the publish
	// is asynchronous under UseAllNodes.
	group *sync.WaitGroup

	// cancellation gets the result of a cancel, and is nil for other commands.
	cancellation *Cancellation

	// interrupts is set if a cancel also stops the job's worker.
	interrupts bool

	// onDuplicate is called for each message that dedupe has left out. It may be nil.
	onDuplicate func(Duplicate)

	// stopSeries keeps the later publishes of a DeferredMultiPublish from being sent when this one
	// fails. It is nil for other calls.
	stopSeries func()

	// timeoutsAtStart is the value of producer.timeouts at the call. The publish skips nodes that
	// time out later.
	timeoutsAtStart int64

	// failures counts the failed tries. The limit is the number of nodes plus one.
	failures int

	// unconfirmed is set for good once a node may have executed the command without confirming it.
	unconfirmed bool

	// alone keeps the message from being merged into an MPUB. It is set after a merged command was
	// refused for one of its bodies.
	alone bool
}

// copyBodies copies the bodies, because a caller that returns early when ctx is done may change them.
func (m *publish) copyBodies() {
	if m.ctx.Done() == nil {
		return
	}
	m.body = bytes.Clone(m.body)
	m.bodies = slices.Clone(m.bodies)
	for i, b := range m.bodies {
		m.bodies[i] = bytes.Clone(b)
	}
}

// command says which command of the protocol carries a publish.
type command byte

const (
	pub command = iota
	mpub
	dpub
	cancelJob
)

// free returns a publish to the pool. Nothing else may refer to it.
func (m *publish) free() {
	if m.group != nil {
		m.group.Done()
	}
	*m = publish{pool: m.pool, result: m.result}
	m.pool.Put(m)
}

// count returns the number of messages in the publish.
func (m *publish) count() int {
	switch m.command {
	case mpub:
		return len(m.bodies)
	case cancelJob:
		return 0
	}
	return 1
}

// check rejects a publish that a node would reject, with the same error text. A node would also close the connection, which other
// publishes share.
func (m *publish) check() error {
	verb := [...]string{"PUB", "MPUB", "DPUB", "CANCEL"}[m.command]
	switch {
	case !names.ValidTopic(m.topic):
		return refusal("E_BAD_TOPIC %s topic name %q is not valid", verb, m.topic)
	case m.command == mpub && len(m.bodies) == 0:
		return refusal("E_BAD_BODY MPUB invalid message count 0")
	case m.command == mpub:
		if i := slices.IndexFunc(m.bodies, func(b []byte) bool { return len(b) == 0 }); i >= 0 {
			return refusal("E_BAD_MESSAGE MPUB invalid message(%d) body size 0", i)
		}
	case m.command == cancelJob && (len(m.body) == 0 || len(m.body) > names.MaxJobID):
		return refusal("E_BAD_BODY CANCEL an id has 1 to %d bytes, not %d", names.MaxJobID, len(m.body))
	case len(m.body) == 0:
		return refusal("E_BAD_MESSAGE %s invalid message body size 0", verb)
	case m.delay < 0:
		return refusal("E_INVALID DPUB could not parse timeout %d", m.delay.Milliseconds())
	}
	return nil
}

func refusal(format string, args ...any) error {
	return nsq.ErrProtocol{Reason: fmt.Sprintf(format, args...)}
}

// retriable reports whether another node, or another connection, may do better.
func retriable(answer nsq.ErrProtocol) bool {
	code, _, _ := strings.Cut(answer.Reason, " ")
	return code == "E_PUB_FAILED" || code == "E_MPUB_FAILED" || code == "E_DPUB_FAILED" || code == "E_CANCEL_FAILED"
}

// refusedUntouched reports whether an E_PUB_FAILED or E_DPUB_FAILED says that the node has not tried to store the message.
func refusedUntouched(answer string) bool {
	_, why, _ := strings.Cut(answer, " failed ")
	return slices.ContainsFunc([]string{"draining", "full:", "disk is nearly full", "deferred too long", "too many", "unknown topic"},
		func(reason string) bool { return strings.HasPrefix(why, reason) })
}

// notTried reports whether an answer says that the node has left a command out because an earlier one had failed.
func notTried(answer string) bool { return strings.Contains(answer, " failed not tried:") }

// isBodyError reports whether an answer refuses one message of several for its size or content.
func isBodyError(answer string) bool {
	return strings.HasPrefix(answer, "E_BAD_MESSAGE") || strings.HasPrefix(answer, "E_BAD_BODY")
}

const (
	// groupBytes and groupMessages limit the messages that are merged into one MPUB. The size is far
	// below every --max-body-size.
	groupBytes    = 64 << 10
	groupMessages = 1000

	// maxGroupedBody is the largest body that is merged, in bytes. Larger ones gain nothing by it,
	// and may exceed --max-msg-size.
	maxGroupedBody = 16 << 10
)

// commands are encoded publishes. Single messages of a topic that follow each other become one MPUB, which costs a node half as
// much.
type commands struct {
	b []byte

	// counts holds the number of publishes in each command of b that will get an answer.
	counts []int

	// joinableTopic is the topic of the last command, or empty if no more messages may join that.
	joinableTopic string

	// lastStart is the offset in b of the command that messages may join.
	lastStart int
}

// add encodes a publish. Consecutive small PUBs to one topic are merged into an MPUB, which costs the node less.
func (c *commands) add(m *publish) {
	switch m.command {
	case pub:
		if c.join(m) {
			return
		}
		c.joinableTopic = ""
		c.lastStart = len(c.b)
		if !m.alone && len(m.body) <= maxGroupedBody {
			c.joinableTopic = m.topic
		}
		c.line("PUB ", m.topic)
		c.body(m.body)
	case cancelJob:
		c.joinableTopic = ""
		if m.interrupts {
			c.line("CANCEL ", m.topic+" interrupt")
		} else {
			c.line("CANCEL ", m.topic)
		}
		c.body(m.body)
	case dpub:
		c.joinableTopic = ""
		c.b = append(append(append(c.b, "DPUB "...), m.topic...), ' ')
		c.b = append(strconv.AppendInt(c.b, m.delay.Milliseconds(), 10), '\n')
		c.body(m.body)
	case mpub:
		c.joinableTopic = ""
		c.line("MPUB ", m.topic)
		size := 4
		for _, b := range m.bodies {
			size += 4 + len(b)
		}
		c.b = binary.BigEndian.AppendUint32(c.b, uint32(size))
		c.b = binary.BigEndian.AppendUint32(c.b, uint32(len(m.bodies)))
		for _, b := range m.bodies {
			c.body(b)
		}
	}
	c.counts = append(c.counts, 1) // one publish, however many bodies it has
}

// join appends a message to the last command, turning a PUB into an MPUB. It reports false if the message does not fit
// there.
func (c *commands) join(m *publish) bool {
	if m.topic != c.joinableTopic || m.alone || len(m.body) > maxGroupedBody {
		return false
	}
	last := &c.counts[len(c.counts)-1]
	if *last == groupMessages || len(c.b)-c.lastStart+len(m.body) > groupBytes {
		return false
	}
	// A PUB is "PUB topic\n" and a message. An MPUB is "MPUB topic\n", a size, a count and the messages.
	const more = len("M") + 4 + 4
	sizeAt := c.lastStart + len("MPUB \n") + len(m.topic)
	countAt := sizeAt + 4
	if *last == 1 { // shift the PUB to the right, and rewrite its line
		c.b = append(c.b, make([]byte, more)...)
		copy(c.b[c.lastStart+more:], c.b[c.lastStart:len(c.b)-more])
		copy(c.b[c.lastStart:], "MPUB ")
		copy(c.b[c.lastStart+len("MPUB "):], m.topic)
		c.b[sizeAt-1] = '\n'
	}
	c.body(m.body)
	*last++
	binary.BigEndian.PutUint32(c.b[sizeAt:], uint32(len(c.b)-countAt))
	binary.BigEndian.PutUint32(c.b[countAt:], uint32(*last))
	return true
}

func (c *commands) line(verb, topic string) {
	c.b = append(append(append(c.b, verb...), topic...), '\n')
}

func (c *commands) body(b []byte) {
	c.b = append(binary.BigEndian.AppendUint32(c.b, uint32(len(b))), b...)
}
