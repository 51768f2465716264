package users

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	pollInterval = 250 * time.Millisecond
	callTimeout  = 3 * time.Second
	maxRecord    = 64 << 10
	maxLedger    = 256 << 20
)

// With a key or certificates, the links that carry these calls are encrypted.
var (
	callOptions = peers.CallOptions{Timeout: callTimeout}
	fetchCall   = peers.Call[peers.None, []record]{
		Name: "users", OnStream: true, Question: peers.JSON[peers.None](16), Answer: peers.JSON[[]record](maxLedger), CallOptions: callOptions,
	}
	tellCall = peers.Call[record, ack]{
		Name: "user", Question: peers.JSON[record](2 * maxRecord), Answer: peers.JSON[ack](2 * maxRecord), CallOptions: callOptions,
	}
)

// ack is a node's answer to a new record.
type ack struct {
	Record  record `json:"record"`            // that it has for the name now
	Problem string `json:"problem,omitempty"` // why that is not in force or not saved, as a sentence without the node's name
}

var errNotSharing = errors.New("the node does not share users")

// shares reports whether this node exchanges user records with others. Without protected links a stranger could read
// hashes, or add an admin.
func (k *Keeper) shares() bool { return k.o.Users != nil && k.o.Protected }

func (k *Keeper) answerFetch(context.Context, peers.None) ([]record, error) {
	if !k.shares() {
		return nil, errNotSharing
	}
	return k.ledger.all(), nil
}

// answerTell applies a change of a user that another node sends, and reports whether it is in force and saved here.
func (k *Keeper) answerTell(_ context.Context, r record) (ack, error) {
	if k.o.Users == nil {
		return ack{Problem: "has no --auth-file, so it knows no users"}, nil
	}
	if !k.shares() {
		return ack{}, errNotSharing
	}
	k.ledger.merge(r)
	return k.ackFor(r.Name), nil
}

// ackFor returns this node's record of a user, and why it is not in force or not saved, if so. It retries a failed
// save first.
func (k *Keeper) ackFor(name string) ack {
	answer := ack{Record: k.ledger.get(name)}
	err := k.ledger.flush()
	switch {
	case k.o.Users.Source(name) == access.AdminOfFile:
		answer.Problem = "has an admin of that name in its users file, who stays as she is"
	case err != nil:
		answer.Problem = "has it only in memory: " + err.Error()
	}
	return answer
}

// tell sends a changed user to all members, and collects whether each has applied and saved the change.
func (k *Keeper) tell(ctx context.Context, r record) ([]peers.Answer[ack], peers.Missing) {
	p := k.o.Peers
	return peers.Gather(ctx, p, p.WithLeavers(), callOptions, func(ctx context.Context, m peers.Member) (ack, error) {
		switch {
		case m.Self:
			return k.ackFor(r.Name), nil
		case !k.shares():
			return ack{}, errNotSharing
		}
		return tellCall.Ask(ctx, p, m.ID, r)
	})
}

// Learn returns when this node has the records of all live nodes in its registry, or when ctx is done.
func (k *Keeper) Learn(ctx context.Context) {
	for k.shares() && ctx.Err() == nil {
		complete := k.catchUp(ctx)
		if complete {
			return
		}
		sleep.For(ctx, pollInterval)
	}
}

// Run fetches the records that this node has missed, and retries a failed save, until ctx is done.
func (k *Keeper) Run(ctx context.Context) {
	for k.o.Users != nil && sleep.For(ctx, pollInterval) {
		_ = k.ledger.flush() // save has logged the failure
		if k.shares() {
			k.catchUp(ctx)
		}
	}
}

// catchUp fetches the user records of nodes that announce a digest which this node has not merged yet, and reports
// whether all have answered. One node for each digest is enough, since equal digests mean equal records.
func (k *Keeper) catchUp(ctx context.Context) (complete bool) {
	k.catchingUp.Lock()
	defer k.catchingUp.Unlock()
	own := k.o.Registry.NoteOf(k.o.Registry.ID(), registry.UsersNote)
	merged, wanted := map[string]bool{}, map[string]string{} // wanted has digests by node
	for _, note := range k.o.Registry.Notes(registry.UsersNote) {
		if note.Text == own || k.merged[note.Text] {
			merged[note.Text] = true
		} else {
			wanted[note.Owner] = note.Text
		}
	}
	k.merged = merged
	if len(wanted) == 0 {
		return true
	}
	answers, missing := fetchCall.AskAll(ctx, k.o.Peers, k.oneNodePerDigest(wanted), peers.None{})
	for _, a := range answers {
		k.ledger.merge(a.Value...)
		k.merged[wanted[a.From.ID]] = true
	}
	return len(missing) == 0
}

// oneNodePerDigest picks a live node to fetch each distinct set of users from, at random so that no node serves all
// others. digests has the hash of each node's users, by node id.
func (k *Keeper) oneNodePerDigest(digests map[string]string) (chosen peers.Members) {
	others := k.o.Peers.Others()
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	k.o.Peers.AnsweringFirst(others)
	taken := map[string]bool{}
	for _, m := range others {
		if digest, has := digests[m.ID]; has && !taken[digest] {
			chosen, taken[digest] = append(chosen, m), true
		}
	}
	return chosen
}
