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

// step asks the new home's leader to take one step of a handover. It travels by gob, like reply, so
// the names of their fields are part of the protocol.
type step struct {
	// Do names the step, such as doOffer.
	Do string

	Topic string

	// Record is the record that announces the handover or, for doOpen, the one that commits it.
	Record string

	// Now is the sender's clock in Unix nanoseconds, by which the receiver converts due times to its own.
	Now int64

	// Stream names the log to which doAppend adds Messages.
	Stream   string
	Messages []message.Message

	// Outlines holds, for doComplete, the cursors and settings of each log, by its name.
	Outlines map[string]journal.Outline

	// TickNote says, for doComplete, how far the topic's schedule has come.
	TickNote string
}

// reply is the answer to a step.
type reply struct {
	// Refusal says why the step has failed. It is empty after a success.
	Refusal string

	// Elsewhere is set with Refusal if the node does not lead the new home's journal, so that another
	// should be asked.
	Elsewhere bool

	// Now is the clock of the node that answers, in Unix nanoseconds. This release does not read it.
	Now int64

	// Streams names, for doHide, the topic's logs that still have messages in the new home's journal.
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
