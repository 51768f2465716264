package replicas

import (
	"context"
	"errors"
	"slices"
)

// A journal can be the home of topics. It takes their publishes on whichever node leads it, and ends only after they
// have left.

// ErrForming means that a journal still waits for its voters. The death of one node could end it, so it is no home yet.
var ErrForming = errors.New("its journal has no quorum yet")

// OwnJournal asks a node for its own journal with that many replicas, which it creates if needed. The error is
// ErrForming until the journal has its voters. The journal is removed again unless a policy soon needs it.
func (r *Replicas) OwnJournal(ctx context.Context, node string, replicas int) (id string, err error) {
	ctx, cancel := context.WithTimeout(ctx, inviteTimeout)
	defer cancel()
	var a answer
	if node == r.o.Node {
		a, err = r.answerOwn(replicas)
	} else {
		a, err = r.ask(ctx, node, request{Do: doOwn, ID: newID(), Replicas: replicas}) // every request must have an id
	}
	if a.Forming {
		err = ErrForming
	}
	return a.Owned, err
}

// answerOwn names this node's own journal, which it creates if needed, and says whether that still waits for voters.
func (r *Replicas) answerOwn(replicas int) (answer, error) {
	id, err := r.ensureOwnJournal(replicas)
	g := r.group(id)
	return answer{Owned: id, Forming: g != nil && g.isForming()}, err
}

// ensureOwnJournal returns the journal with that number of replicas that this node owns, and creates it if it is
// missing.
func (r *Replicas) ensureOwnJournal(replicas int) (id string, err error) {
	r.joining.Lock()
	defer r.joining.Unlock()
	if id := r.ownJournal(replicas); id != "" {
		return id, nil
	}
	starting, leaving := r.loadedAt.Load() == nil, r.yielding.Load() || r.nodes()[r.o.Node].Draining
	if r.o.Sidecar || starting || leaving {
		return "", errCannotAccept
	}
	id = newID()
	server := r.o.Node + "/" + id
	if err := r.join(membership{ID: id, Owner: server, Replicas: replicas, Server: server}); err != nil {
		return "", err
	}
	r.o.Log.Info("replicated journal created", "journal", id, "replicas", replicas)
	return id, nil
}

// ownJournal returns the journal with that number of replicas that this node owns, or "".
func (r *Replicas) ownJournal(replicas int) (id string) {
	for _, g := range r.all() {
		if s := g.membership(); s.isOwner() && s.Replicas == replicas && s.Ended == 0 && !s.Damaged {
			return s.ID
		}
	}
	return ""
}

// isHome reports whether a journal is the home of some topic.
func (r *Replicas) isHome(id string) bool {
	return r.o.Homes != nil && slices.Contains(r.o.Homes(), id)
}

// MayHaveCopy reports whether a node may have a replica of a journal, judging by note, the list of replicas that it
// gossips. If that list is missing or may be cut off, it may have any.
func MayHaveCopy(note, id string) bool {
	n := Node{Note: note}
	server, _ := n.replicaOf(id)
	return server != "" || note == "" || n.replicaCount() >= maxAnnounced
}

// Owns reports whether a node owns a journal, judging by note, the list of replicas that it gossips. The owner's
// replica has the same id as the journal.
func Owns(note, id string) bool {
	server, _ := Node{Note: note}.replicaOf(id)
	return ServerName(server) == id
}
