package homes

import (
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"time"

	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// The steps of a handover, in order.
const (
	doOffer    = "offer"    // would you take it?
	doHide     = "hide"     // hide what you have of the topic, and name the streams with messages
	doRead     = "read"     // give me a page of one
	doClear    = "clear"    // drop them
	doAppend   = "append"   // add messages to the copy
	doComplete = "complete" // add the cursors, and sync
	doOpen     = "open"     // you are the home
)

const (
	stepTimeout  = 30 * time.Second
	maxStepBytes = 1 << 30
)

var stepCall = peers.Call[step, reply]{
	Name: "home-step", OnStream: true, Question: gobOf[step](), Answer: gobOf[reply](),
	Terms: peers.Terms{Timeout: stepTimeout},
}

func gobOf[T any]() peers.Format[T] {
	return peers.Format[T]{
		Write: func(w io.Writer, v T) error { return gob.NewEncoder(w).Encode(v) },
		Read: func(r io.Reader) (v T, err error) {
			err = gob.NewDecoder(io.LimitReader(r, maxStepBytes)).Decode(&v)
			return v, err
		},
	}
}

type step struct {
	Do, Topic, Record string
	Now               int64 // on the clock of the due times

	Stream   string
	First    uint64
	Messages []wireMessage
	Outlines map[string]journal.Outline // by stream
}

type reply struct {
	Refusal   string
	Elsewhere bool // another node leads that journal, or none
	Now       int64

	Streams []string
	Records []backup.Record
	Next    uint64
	More    bool
}

type wireMessage struct {
	ID             message.ID
	Timestamp, Due int64
	Attempts       uint16
	Body           string
}

func toWire(batch []message.Message) []wireMessage {
	all := make([]wireMessage, len(batch))
	for i, m := range batch {
		all[i] = wireMessage{m.ID, m.Timestamp, m.Due, m.Attempts, m.Body}
	}
	return all
}

func fromWire(all []wireMessage) []message.Message {
	batch := make([]message.Message, len(all))
	for i, m := range all {
		batch[i] = message.Message{ID: m.ID, Timestamp: m.Timestamp, Due: m.Due, Attempts: m.Attempts, Body: m.Body}
	}
	return batch
}

// shiftDue moves a due time to another clock, so that the remaining time stays.
func shiftDue(due *int64, by int64) { *due = message.ShiftDue(*due, by) }

func (s *step) shift(now int64) {
	for i := range s.Messages {
		shiftDue(&s.Messages[i].Due, now-s.Now)
	}
	for _, o := range s.Outlines {
		for _, c := range o.Cursors {
			for i := range c.Unfinished {
				shiftDue(&c.Unfinished[i].Due, now-s.Now)
			}
		}
	}
}

func (a *reply) shift(now int64) {
	for i := range a.Records {
		r := &a.Records[i]
		shiftDue(&r.Due, now-a.Now)
		for c := range r.Channels {
			shiftDue(&r.Channels[c].Due, now-a.Now)
		}
	}
}

// ask puts a step to a node, which may be this one.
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
