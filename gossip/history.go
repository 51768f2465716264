package gossip

import (
	"errors"
	"fmt"
	"time"
)

// A state may order its changes by a counter, which means nothing in another mesh. So a link connects only nodes with
// the same mesh id, and a node prepares its state before it takes a new id. It takes one only from the handshake of a
// link, which has the counter.

// history is a State with such a counter.
type history interface {
	// Counter returns the highest counter that this node has seen.
	Counter() uint64

	// CheckJoin returns an error if the state holds earlier changes that would harm another mesh, such
	// as deletes, and that JoinMesh cannot withdraw.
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

var (
	errTryAgain    = errors.New("try again") // no fault of the link, so it is not logged
	errMeshChanged = fmt.Errorf("this node joined another mesh during the handshake: %w", errTryAgain)
	errSeedsFirst  = fmt.Errorf("this node first waits for its seeds: %w", errTryAgain)
)

// agreeOnMesh gives this node the mesh id that wins between two hellos; the peer computes the same id. If the id changes,
// the state is prepared for the new mesh and all links are reconnected. The caller holds identity.changeMu.
func (k *linker) agreeOnMesh(ms *membership, peer handshakeResult) error {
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

// checkFirstJoin keeps a node that has always been alone out of a mesh that its state would harm, as an old delete or a
// message-ttl would. It remembers the refusal for Arrived.
func (k *linker) checkFirstJoin(peer handshakeResult) error {
	if k.identity.hasMesh() || k.identity.formerPeers[peer.id] { // with a former peer it returns to its own mesh
		return nil
	}
	// A newcomer joins this node, and may then carry its state to a mesh that both have as a seed. So that mesh gets
	// the time to answer, and a node that it has kept out admits no newcomer either.
	keptOut := k.arrival.joinErr.Load() != nil
	if peer.isNewcomer() && !keptOut {
		if k.arrival.ranAlone && len(k.cfg.Seeds) > 0 && time.Since(k.started) < firstAfter {
			return errSeedsFirst
		}
		return nil
	}
	err := k.history().CheckJoin()
	fits := !peer.isNewcomer() && k.cfg.Fits(peer.policies)
	if err == nil && !fits && (keptOut || !k.foundsMesh(peer)) {
		err = k.cfg.Imposes()
	}
	if err == nil {
		k.arrival.joinErr.Store(nil)
	} else if k.arrival.joinErr.Swap(&err) == nil {
		k.log.Error("this node cannot join the mesh", "node", peer.name, "err", err)
	}
	return err
}

// foundsMesh reports whether the peer's mesh is still forming, so that this node may bring its policies and its
// catalog group: that mesh has no topic yet, or both nodes started together and this one has got them since.
func (k *linker) foundsMesh(peer handshakeResult) bool {
	startedTogether := !k.arrival.ranAlone && peer.uptime < peer.ours.uptime+uint64(finalAfter.Milliseconds())
	return !peer.mesh.final && (peer.unused || startedTogether)
}

// isNewcomer reports whether the peer is joining this node rather than the reverse: its state has never changed, or
// this node's proposed mesh id wins over its id.
func (g handshakeResult) isNewcomer() bool {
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
	rp.identity.changeMu.Lock()
	defer rp.identity.changeMu.Unlock()
	if l.mesh != rp.identity.get().number {
		return false, nil
	}
	return rp.merge(l.peer.id, chunk)
}
