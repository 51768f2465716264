package homes

import (
	"context"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// The steps of a handover, in order.
const (
	doOffer    = "offer"    // would you take it?
	doHide     = "hide"     // hide what you have of the topic, and name the streams with messages
	doClear    = "clear"    // drop what is left of it
	doAppend   = "append"   // add messages to the copy
	doComplete = "complete" // add the cursors, and sync
	doOpen     = "open"     // you are the home
)

const stepTimeout = 30 * time.Second

var stepCall = peers.Call[step, reply]{
	Name: "home-step", OnStream: true, Question: peers.Gob[step](), Answer: peers.Gob[reply](),
	CallOptions: peers.CallOptions{Timeout: stepTimeout},
}

type step struct {
	Do, Topic, Record string
	Now               int64 // on the clock of the due times

	Stream   string
	Messages []message.Message
	Outlines map[string]journal.Outline // by stream
	TickNote string
}

type reply struct {
	Refusal   string
	Elsewhere bool // another node leads that journal, or none
	Now       int64

	Streams []string
}

// ask asks a node, which may be this one, to execute one step of a handover. A refusal becomes an error.
func (h *Homes) ask(ctx context.Context, to peers.Member, s step) (reply, error) {
	s.Now = h.o.Broker.Clock().Now()
	answers, missing := stepCall.AskAll(ctx, h.o.Peers, peers.Members{to}, s)
	if len(answers) == 0 {
		return reply{}, missing.Err()
	}
	a := answers[0].Value
	if a.Refusal != "" {
		return a, fmt.Errorf("node %s: %s", to.Name, a.Refusal)
	}
	return a, nil
}
