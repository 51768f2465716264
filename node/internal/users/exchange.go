package users

import (
	"context"
	"errors"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

const (
	pollInterval  = 250 * time.Millisecond
	callTimeout   = 3 * time.Second
	maxRecord     = 64 << 10
	maxAllRecords = 256 << 20
)

// With a key or certificates, the links that carry these calls are encrypted.
var (
	callOptions = peers.CallOptions{Timeout: callTimeout}
	fetchCall   = peers.Call[peers.None, []record]{
		Name: "users", OnStream: true, Question: peers.JSON[peers.None](16), Answer: peers.JSON[[]record](maxAllRecords), CallOptions: callOptions,
	}
	pushCall = peers.Call[record, ack]{
		Name: "user", Question: peers.JSON[record](2 * maxRecord), Answer: peers.JSON[ack](2 * maxRecord), CallOptions: callOptions,
	}
)

// ack is a node's answer to a new record.
type ack struct {
	// Record is the record that the node has for the name now. It differs from the one sent if a
	// concurrent change has won.
	Record record `json:"record"`

	// Problem says why that record is not in force or not saved, as a sentence without the node's name.
	Problem string `json:"problem,omitempty"`
}

var errNotSharing = errors.New("the node does not share users")

// shares reports whether this node exchanges user records with others. Without protected links a stranger could read
// hashes, or add an admin.
func (rep *Replicator) shares() bool { return rep.o.Users != nil && rep.o.Protected }

func (rep *Replicator) answerFetch(context.Context, peers.None) ([]record, error) {
	if !rep.shares() {
		return nil, errNotSharing
	}
	return rep.store.all(), nil
}

// answerPush applies a change of a user that another node sends, and reports whether it is in force and saved here.
func (rep *Replicator) answerPush(_ context.Context, r record) (ack, error) {
	if rep.o.Users == nil {
		return ack{Problem: "has no --auth-file, so it knows no users"}, nil
	}
	if !rep.shares() {
		return ack{}, errNotSharing
	}
	rep.store.merge(r)
	return rep.ackFor(r.Name), nil
}

// ackFor returns this node's record of a user, and why it is not in force or not saved, if so. It retries a failed
// save first.
func (rep *Replicator) ackFor(name string) ack {
	answer := ack{Record: rep.store.get(name)}
	err := rep.store.flush()
	switch {
	case rep.o.Users.Source(name) == access.AdminOfFile:
		answer.Problem = "has an admin of that name in its users file, who stays as she is"
	case err != nil:
		answer.Problem = "has it only in memory: " + err.Error()
	}
	return answer
}

// broadcast sends a changed user to all members, and collects whether each has applied and saved the change.
func (rep *Replicator) broadcast(ctx context.Context, r record) ([]peers.Answer[ack], peers.Missing) {
	p := rep.o.Peers
	return peers.Gather(ctx, p, p.WithLeavers(), callOptions, func(ctx context.Context, m peers.Member) (ack, error) {
		switch {
		case m.Self:
			return rep.ackFor(r.Name), nil
		case !rep.shares():
			return ack{}, errNotSharing
		}
		return pushCall.Ask(ctx, p, m.ID, r)
	})
}

// Learn returns when this node has the records and logouts of all live nodes in its registry, or when ctx is done.
func (rep *Replicator) Learn(ctx context.Context) {
	if rep.shares() {
		rep.recordsOfOthers.learn(ctx)
	}
	if rep.o.Users != nil {
		ctx, cancel := context.WithTimeout(ctx, logoutsPatience)
		defer cancel()
		rep.logoutsOfOthers.learn(ctx)
	}
}

// Run fetches the records and logouts that this node has missed, and retries a failed save, until ctx is done.
func (rep *Replicator) Run(ctx context.Context) {
	for rep.o.Users != nil && sleep.For(ctx, pollInterval) {
		_ = rep.store.flush() // save has logged the failure
		rep.logouts.flush()
		if rep.shares() {
			rep.recordsOfOthers.catchUp(ctx)
		}
		rep.logoutsOfOthers.catchUp(ctx)
	}
}
