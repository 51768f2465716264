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

type step struct {
	Do      string
	Journal string
	Log     string // the name of the copy
	Now     int64  // on the clock of the due times

	Safety  policy.Safety // that the target's policy must give; 0 if the source has chosen the journal
	Retains bool          // that policy must keep a history

	Messages []message.Message
	Outlines map[string]journal.Outline // has one element
}

type reply struct {
	Refusal string
	Journal string // for an offer
	Arrived bool   // for doResolve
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
