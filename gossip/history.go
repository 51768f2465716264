package gossip

import (
	"errors"
	"fmt"
)

// A state may order its changes by a counter, which means nothing in another mesh. So a link connects only nodes with
// the same mesh id, and a node prepares its state before it takes a new id. It takes one only from the handshake of a
// link, which has the counter.

// history is a State with such a counter.
type history interface {
	// Counter returns the highest counter that this node has seen.
	Counter() uint64
	// CheckJoin returns an error if the state has a past that JoinMesh cannot keep away from the mesh of others.
	CheckJoin() error
	// JoinMesh prepares the state for a mesh that has counted this far, and returns when that is on disk. A founder
	// has been alone so far, and is joined by a newcomer.
	JoinMesh(counter uint64, founder bool) error
	// SetMesh names the mesh that the state is in from now on.
	SetMesh(id uint64)
}

// noHistory stands in for a State without a counter.
type noHistory struct{}

func (noHistory) Counter() uint64             { return 0 }
func (noHistory) CheckJoin() error            { return nil }
func (noHistory) JoinMesh(uint64, bool) error { return nil }
func (noHistory) SetMesh(uint64)              {}

// history returns the hooks that prepare the gossiped state for joining a mesh, or no-ops if it has none.
func (n *node) history() history {
	if h, ok := n.cfg.State.(history); ok {
		return h
	}
	return noHistory{}
}

var errMeshChanged = errors.New("this node joined another mesh during the handshake")

// agreeOnMesh gives this node the mesh id that wins between two hellos; the peer computes the same id. If the id changes,
// the state is prepared for the new mesh and all links are reconnected. The caller holds identity.changing.
func (k *linker) agreeOnMesh(ms *membership, peer greeting) error {
	current, agreed := k.identity.get(), peer.ours.mesh.merge(peer.mesh)
	switch {
	case current.merge(agreed).number != agreed.number: // since its hello, this node has got an id that beats the agreed one
		k.redial(ms, peer.id)
		return errMeshChanged
	case current.number == agreed.number:
		k.identity.merge(agreed)
		return nil
	}
	if err := k.checkFirstJoin(peer); err != nil {
		return err
	}
	former := k.links.list()
	for _, link := range former {
		link.closeUnneeded()
	}
	if !k.identity.formerPeers[peer.id] { // with a former peer it returns to its own mesh, which its state already fits
		founder := current.number == 0 && peer.isNewcomer()
		if err := k.history().JoinMesh(peer.counter, founder); err != nil {
			return fmt.Errorf("join mesh %s: %w", agreed, err)
		}
	}
	k.history().SetMesh(agreed.number)
	k.identity.merge(agreed)
	k.saveIdentity() // a crash before this only repeats the join
	k.log.Info("joined a mesh", "mesh", agreed.String(), "node", peer.name)
	for _, link := range former {
		k.redial(ms, link.peer.id)
	}
	return nil
}

// checkFirstJoin keeps a node that has always been alone from joining its seeds if its state would harm their mesh, as
// an old delete of one of their topics would.
func (k *linker) checkFirstJoin(peer greeting) error {
	if k.identity.hasMesh() || len(k.cfg.Seeds) == 0 {
		return nil
	}
	if peer.isNewcomer() || k.identity.formerPeers[peer.id] {
		return nil // the peer joins this node, or this node returns to its own mesh
	}
	err := k.history().CheckJoin()
	if err != nil && k.arrival.joinErr.CompareAndSwap(nil, &err) {
		k.log.Error("this node cannot join the mesh", "node", peer.name, "err", err)
	}
	return err
}

// isNewcomer reports whether the peer is joining this node rather than the reverse: its state has never changed, or
// this node's proposed mesh id wins over its id.
func (g greeting) isNewcomer() bool {
	return g.counter == 0 || g.ours.mesh.merge(g.mesh) == g.ours.mesh
}

// redial reconnects to a member at once, so that it adopts this node's new mesh id. The linker retries a failure.
func (k *linker) redial(ms *membership, id string) {
	k.dials.Forget(id)
	ms.group.start(func() { _, _ = k.linkTo(ms.ctx, id) })
}

// noteMeshOf handles the mesh id that a member gossips. If that id wins over this node's, the link to the member is
// closed, so that a new handshake agrees on the id. It never blocks.
func (n *node) noteMeshOf(ms *membership, member meta) {
	if sameMesh := n.identity.confirm(member.mesh); sameMesh {
		return
	}
	ours := n.identity.get()
	if link := n.links.get(member.id); link != nil && ours.merge(member.mesh) != ours {
		ms.group.start(link.closeUnneeded) // earlier releases keep their links when they take another id
	}
}

// mergeFrom applies a peer's changes. It drops them if this node has joined another mesh since the link was made,
// because the logical clocks of two meshes cannot be compared.
func (rp *replicator) mergeFrom(l *link, chunk []byte) (changed bool, err error) {
	rp.identity.changing.Lock()
	defer rp.identity.changing.Unlock()
	if l.mesh != rp.identity.get().number {
		return false, nil
	}
	return rp.merge(l.peer.id, chunk)
}
