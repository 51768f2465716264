package move

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// The steps of a move, in order.
const (
	doOffer    = "offer"    // make a hidden log, and name its journal
	doAppend   = "append"   // add messages to it
	doComplete = "complete" // add the cursors, and show it
	doResolve  = "resolve"  // after an error: say that you have it for good, or drop it
	doForget   = "forget"   // the original is gone, so nobody will ask again
)

const stepTimeout = 30 * time.Second

var stepCall = peers.Call[step, reply]{
	Name: "move-step", OnStream: true, Question: peers.Gob[step](), Answer: peers.Gob[reply](),
	CallOptions: peers.CallOptions{Timeout: stepTimeout},
}

// step asks the target to take one step of a move. It travels by gob, like reply, so the names of
// their fields are part of the protocol.
type step struct {
	// Do names the step, such as doOffer.
	Do string

	// Journal names the journal that gets the copy. An offer without one lets the target choose.
	Journal string

	// Log is the name of the copy, which includes the id of the move.
	Log string

	// Now is the sender's clock in Unix nanoseconds, by which the target converts due times to its own.
	Now int64

	// Safety is the least that the target's journal must give. It is 0 if the source has chosen the
	// journal.
	Safety policy.Safety

	// Retains is set with Safety if the target's policy must keep a history too.
	Retains bool

	Messages []message.Message

	// Outlines holds, for doComplete, the log's cursors and settings as its only element.
	Outlines map[string]journal.Outline
}

// reply is the answer to a step.
type reply struct {
	// Refusal says why the step has failed. It is empty after a success.
	Refusal string

	// Journal names, for doOffer, the journal in which the target has created the copy.
	Journal string

	// Arrived is set, for doResolve, if the target has the complete copy, so that the source may drop
	// the original.
	Arrived bool
}

// ask sends a step to each node in turn, possibly to this one, until one executes it. It returns that node.
func (m *Mover) ask(ctx context.Context, s step, nodes ...peers.Member) (peers.Member, reply, error) {
	failed := errors.New("no node has the other journal")
	for _, n := range nodes {
		s.Now = m.o.Broker.Clock().Now()
		switch answers, missing := stepCall.AskAll(ctx, m.o.Peers, peers.Members{n}, s); {
		case len(answers) == 0:
			failed = missing.Err()
		case answers[0].Value.Refusal != "":
			failed = fmt.Errorf("node %s: %s", n.Name, answers[0].Value.Refusal)
		default:
			return n, answers[0].Value, nil
		}
	}
	return peers.Member{}, reply{}, failed
}
