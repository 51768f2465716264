package transfer

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A find travels like a cancel, as a batch of one message whose body is the id. It changes nothing, so it may be
// repeated, needs no topic on this node, and is also put to nodes that drain.

var errMalformedJob = errors.New("malformed answer to a find")

// Job is the answer to a find.
type Job struct {
	// Message is nil if no unfinished message has the id. It has no attempts and no due time.
	Message *message.Message

	// Letters holds what the home knows of the message's origin, if it is a dead letter.
	Letters []queue.Letter
}

// Finder is this node's part in a find.
type Finder struct {
	// Locate returns the home of a topic, or none if nothing was ever published to it.
	Locate func(ctx context.Context, topic string) (policy.Home, error)

	// FindHere returns the latest unfinished message with an id, or nil. It fails unless this node leads the home.
	FindHere func(topic, id string) (*message.Message, error)
}

// Find reads the job with an id at the topic's home, which may be this node. During a failover or a handover, it keeps
// trying for about publishTimeout.
func (s *Sender) Find(ctx context.Context, f Finder, topic, id string) (Job, error) {
	var deadline time.Time
	for pause := quorumPause; ; pause = min(pause+pause/4, maxQuorumPause) {
		job, err := s.findOnce(ctx, f, topic, id)
		// The deadline begins after the first try, because a leader that hangs may use that up.
		if deadline.IsZero() {
			deadline = time.Now().Add(publishTimeout)
		}
		switch {
		case !errors.Is(err, queue.ErrNoQuorum), time.Now().After(deadline):
			return job, err
		case s.stop.ctx.Err() != nil:
			return Job{}, queue.ErrExiting
		case !sleep.For(ctx, pause):
			return Job{}, err
		}
	}
}

// findOnce asks this node, and then the others that may lead the home. After a queue.ErrNoQuorum, another try may succeed.
func (s *Sender) findOnce(ctx context.Context, f Finder, topic, id string) (Job, error) {
	job, localErr := s.findHere(f, topic, id)
	if localErr == nil || refused(localErr) || errors.Is(localErr, queue.ErrNoReplace) {
		return job, localErr
	}
	home, err := f.Locate(ctx, topic)
	if err != nil || home.IsZero() {
		return Job{}, err
	}
	sh := &shipment{
		Batch: Batch{Topic: topic, Messages: []message.Message{{Body: id}}},
		kind:  finding, timeout: homeTimeout, home: home, repeatable: true,
	}
	switch r := Decline(localErr).then(s.sendHome(ctx, sh)); {
	case r.Outcome == Stored:
		return decodeJob(r.Detail)
	case refused(r.Err):
		return Job{}, r.Err
	default:
		return Job{}, s.HomeError(home, r.Err)
	}
}

func (s *Sender) findHere(f Finder, topic, id string) (Job, error) {
	m, err := f.FindHere(topic, id)
	if m == nil || err != nil {
		return Job{}, err
	}
	return Job{&message.Message{ID: m.ID, Timestamp: m.Timestamp, Body: m.Body}, s.o.Broker.Letters(m.ID)}, nil
}

// mayAnswer returns the other nodes to offer a shipment for a home to. A node that drains takes no messages, but has
// those of its homes until it has handed them over.
func (s *Sender) mayAnswer(sh *shipment) peers.Members {
	all := s.MayLead(sh.home, sh.Topic)
	if sh.kind != finding {
		return all
	}
	return slices.Concat(all, s.o.Peers.Others().Where(func(m peers.Member) bool { return m.Draining && mayLead(m, sh.home) }))
}

// ReceiveFinds answers the finds of other nodes.
func (s *Sender) ReceiveFinds(f Finder) {
	s.Receive(finding, func(b Batch) Result {
		if len(b.Messages) != 1 {
			return Decline(errMalformedBatch)
		}
		job, err := s.findHere(f, b.Topic, b.Messages[0].Body)
		if err != nil {
			return Decline(err)
		}
		return Result{Outcome: Stored, Detail: job.encode()}
	})
}

// encode returns nothing for no message, and otherwise its id, its time of publishing, its origins and its body.
func (j Job) encode() string {
	if j.Message == nil {
		return ""
	}
	b := binary.BigEndian.AppendUint64(nil, uint64(j.Message.ID))
	b = binary.BigEndian.AppendUint64(b, uint64(j.Message.Timestamp))
	return string(message.AppendText(b, string(queue.FormatLetters(j.Letters)))) + j.Message.Body
}

func decodeJob(encoded string) (Job, error) {
	if encoded == "" {
		return Job{}, nil
	}
	r := message.Reader{Rest: []byte(encoded)}
	head, letters := r.Bytes(8+8), r.Text()
	if r.Bad {
		return Job{}, errMalformedJob
	}
	m := &message.Message{ID: message.ID(binary.BigEndian.Uint64(head)), Timestamp: int64(binary.BigEndian.Uint64(head[8:]))}
	m.Body = encoded[len(encoded)-len(r.Rest):]
	return Job{m, queue.ParseLetters([]byte(letters))}, nil
}
