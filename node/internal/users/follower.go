package users

import (
	"context"
	"math/rand/v2"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// follower fetches a state of which each node announces a digest in a note, from the nodes whose digest differs.
type follower[T any] struct {
	peers    *peers.Peers
	registry *registry.Registry
	note     registry.NoteKind
	fetch    peers.Call[peers.None, T]
	merge    func(T)

	// mu is held during catchUp, and guards merged.
	mu sleep.Mutex

	// merged holds the digests that nodes announce and whose state this node has got, so that it is not fetched again.
	merged map[string]bool
}

// learn repeats catchUp until all nodes have answered, or ctx is done.
func (f *follower[T]) learn(ctx context.Context) {
	for ctx.Err() == nil && !f.catchUp(ctx) {
		sleep.For(ctx, pollInterval)
	}
}

// catchUp fetches the state of nodes that announce a digest which this node has not merged yet, and reports
// whether all have answered. One node for each digest is enough, since equal digests mean equal states.
func (f *follower[T]) catchUp(ctx context.Context) (complete bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	own := f.registry.NoteOf(f.registry.ID(), f.note)
	merged, wanted := map[string]bool{}, map[string]string{} // wanted has digests by node
	for _, note := range f.registry.Notes(f.note) {
		if note.Text == own || f.merged[note.Text] {
			merged[note.Text] = true
		} else {
			wanted[note.Owner] = note.Text
		}
	}
	f.merged = merged
	if len(wanted) == 0 {
		return true
	}
	answers, missing := f.fetch.AskAll(ctx, f.peers, f.oneNodePerDigest(wanted), peers.None{})
	for _, a := range answers {
		f.merge(a.Value)
		f.merged[wanted[a.From.ID]] = true
	}
	return len(missing) == 0
}

// oneNodePerDigest picks a live node to fetch each distinct state from, at random so that no node serves all
// others. digests has the hash of each node's state, by node id.
func (f *follower[T]) oneNodePerDigest(digests map[string]string) (chosen peers.Members) {
	others := f.peers.Others()
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	f.peers.AnsweringFirst(others)
	taken := map[string]bool{}
	for _, m := range others {
		if digest, has := digests[m.ID]; has && !taken[digest] {
			chosen, taken[digest] = append(chosen, m), true
		}
	}
	return chosen
}
