package receiver

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Mesh reaches the other nodes.
type Mesh interface {
	// HasOthers reports whether messages may come from other nodes.
	HasOthers() bool

	// IsEstablished reports whether a channel gets every message that is published from now on at any node, and has
	// been known for at least the given time.
	IsEstablished(topic, channel string, age time.Duration) bool

	// IsGone reports whether the node with an id is known to be down, or to be no member.
	IsGone(node string) bool

	// Answer calls AnswerHere on the node with an id.
	Answer(ctx context.Context, node string, a Answer, receipts []Receipt) ([]Cause, error)
}

// Links is the Mesh of a real node.
type Links struct {
	*peers.Peers

	Registry *registry.Registry

	// LiveNodes returns the number of other nodes that are up.
	LiveNodes func() int

	// KnowsMembers reports whether this node has heard who is up. It may be nil, which means yes.
	KnowsMembers func() bool
}

// answerTimeout is far above the time of a call, and below that for which HTTP clients and proxies usually wait.
const answerTimeout = 5 * time.Second

// answerCall goes only to a node that has given out a receipt, so it needs no check of the protocol.
var answerCall = peers.Call[passedAnswer, []Cause]{
	Name: "answer-receipts", Question: peers.Body(encodeAnswer, decodeAnswer), Answer: peers.Body(encodeCauses, decodeCauses),
}

// Serve makes s take the answers that other nodes pass on. See peers.Call.Handle.
func (l Links) Serve(s *Service) {
	answerCall.Handle(l.Peers, func(_ context.Context, passed passedAnswer) ([]Cause, error) {
		return s.AnswerHere(passed.Answer, passed.receipts), nil
	})
}

// HasOthers implements Mesh.
func (l Links) HasOthers() bool { return l.LiveNodes() > 0 }

// IsEstablished implements Mesh.
func (l Links) IsEstablished(topic, channel string, age time.Duration) bool {
	return l.Registry.IsEstablished(topic, channel, age)
}

// IsGone implements Mesh. A worker drops its answer to a node that is gone, so a mistake here repeats the job.
func (l Links) IsGone(node string) bool {
	return (l.KnowsMembers == nil || l.KnowsMembers()) && !l.Alive(node)
}

// Answer implements Mesh.
func (l Links) Answer(ctx context.Context, node string, a Answer, receipts []Receipt) ([]Cause, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerTimeout) // an answer counts although its sender hangs up
	defer cancel()
	return answerCall.Ask(ctx, l.Peers, node, passedAnswer{a, receipts})
}

// passedAnswer travels as lines: the answer in JSON, and then each receipt.
type passedAnswer struct {
	Answer
	receipts []Receipt
}

func encodeAnswer(passed passedAnswer) []byte {
	b, _ := json.Marshal(passed.Answer) // strings and numbers cannot fail
	for _, r := range passed.receipts {
		b = append(append(b, '\n'), r.text...)
	}
	return b
}

func decodeAnswer(b []byte) (passed passedAnswer, err error) {
	first, rest, _ := bytes.Cut(b, []byte("\n"))
	if err := json.Unmarshal(first, &passed.Answer); err != nil {
		return passed, err
	}
	if _, isRequeue := outcomes[passed.Verb]; !isRequeue && passed.Verb != Finish && passed.Verb != Touch {
		return passed, fmt.Errorf("unknown answer %q", passed.Verb)
	}
	passed.receipts, err = ParseReceipts(strings.Split(string(rest), "\n"))
	return passed, err
}

// encodeCauses ends each cause with a comma, so an accepted receipt takes one byte.
func encodeCauses(causes []Cause) (b []byte) {
	for _, cause := range causes {
		b = append(append(b, cause...), ',')
	}
	return b
}

func decodeCauses(b []byte) (causes []Cause, _ error) {
	for cause, rest, found := bytes.Cut(b, []byte(",")); found; cause, rest, found = bytes.Cut(rest, []byte(",")) {
		causes = append(causes, Cause(cause))
	}
	return causes, nil
}
