package replicas

import (
	"context"
	"slices"
)

// A journal can be the home of topics. Such a journal takes their publishes on whichever node leads it, and never ends.

// OwnJournal returns the journal with a number of replicas that a node owns. The node founds it if it has none, and it ends again unless a
// policy soon asks for it.
func (r *Replicas) OwnJournal(ctx context.Context, node string, replicas int) (id string, err error) {
	if node == r.o.Node {
		return r.ownJournal(replicas)
	}
	ctx, cancel := context.WithTimeout(ctx, inviteTimeout)
	defer cancel()
	a, err := r.ask(ctx, node, request{Do: doOwn, ID: newID(), Replicas: replicas}) // every request must have an id
	return a.Owned, err
}

func (r *Replicas) ownJournal(replicas int) (id string, err error) {
	r.joining.Lock()
	defer r.joining.Unlock()
	for _, g := range r.all() {
		if s := g.membership(); s.isOwner() && s.Replicas == replicas && s.Ended == 0 && !s.Damaged {
			return s.ID, nil
		}
	}
	if r.o.Sidecar || r.loadedAt.Load() == nil || r.yielding.Load() || r.nodes()[r.o.Node].Draining {
		return "", errCannotAccept
	}
	return r.found(replicas)
}

func (r *Replicas) isHome(id string) bool {
	return r.o.Homes != nil && slices.Contains(r.o.Homes(), id)
}

// MayHaveCopy is false if the note of a node shows that it has no copy of a journal. A node without a note may have any.
func MayHaveCopy(note, id string) bool {
	n := Node{Note: note}
	server, _ := n.copyOf(id)
	return server != "" || note == "" || n.copies() >= maxAnnounced
}
