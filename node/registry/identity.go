package registry

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/fnv"
	mrand "math/rand/v2"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	identityFile   = "nsqmesh.id"
	identityFormat = 1
)

// Identity holds a node's id and generation, as stored in its data directory. The low bits of a generation are random, so that two
// nodes started from copies of one directory do not publish under the same one.
type Identity struct {
	Format     int    `json:"format"`
	ID         string `json:"id"`
	Generation uint64 `json:"generation"`
	NodeID     *int   `json:"node_id,omitempty"` // set if the node changed it after a conflict

	// Restored reports that its file was damaged, and that the id comes from the registry's file.
	Restored bool `json:"-"`
}

// generationStep divides a generation into a count of starts, and random bits below it.
const generationStep = 1 << 16

// OpenIdentity loads or creates a node's id, and raises and saves its generation, by which peers tell this start from
// earlier ones. Only a new node fails on a full disk, because peers correct a generation that is too low. A nil disk is
// the real one.
func OpenIdentity(disk files.System, dataPath string) (Identity, error) {
	st := stateFiles{disk: files.On(disk), dir: dataPath}
	saved, err := identityIn(&st).Load(nil)
	if err != nil {
		return Identity{}, err
	}
	identity, isNew := saved.Value, !saved.Found && saved.Damage == nil
	if isNew {
		identity.ID = newID()
	} else if saved.Damage != nil {
		state, _ := stateIn(&st).Load(nil)
		if !validID(state.Value.Owner) {
			return Identity{}, saved.Damage
		}
		identity = Identity{ID: state.Value.Owner, Restored: true} // the generation is lost, and the other nodes will correct it
	}
	// The low bits are random, so that nodes started from copies of one data directory get different generations.
	nextMultiple := identity.Generation/generationStep*generationStep + generationStep
	identity.Generation = nextMultiple + mrand.Uint64N(generationStep)
	if !saved.Sealed { // once the identity has a checksum, a missing state file counts as lost
		err = saveIfMissing(stateIn(&st), savedState{Format: stateFormat, Owner: identity.ID})
	}
	if err == nil {
		err = st.saveIdentity(identity)
	}
	if err != nil && (isNew || !files.NoSpace(err)) {
		return Identity{}, fmt.Errorf("write identity: %w", err)
	}
	return identity, nil
}

func newID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// check returns an error if an identity that was read from disk has a malformed id, or a generation
// or node id out of range.
func (i Identity) check() error {
	if !validID(i.ID) || i.Generation > maxNumber || (i.NodeID != nil && (*i.NodeID < 0 || *i.NodeID >= NodeIDs)) {
		return errors.New("an id or the generation is not valid")
	}
	return nil
}

// NodeIDs is the number of node ids that fit into a message id.
const NodeIDs = 1024

// NodeIDOrigin says how a node got its node id, the number in its message ids.
type NodeIDOrigin uint8

// A node with a chosen node id takes another one when a second node has the same; one with a given node id never does.
const (
	NoNodeID NodeIDOrigin = iota
	ChosenNodeID
	GivenNodeID
)

// nodeID holds the state for resolving node id conflicts. The id itself is in the node's document.
type nodeID struct {
	// initial is the node id with which this process started. A different one must be saved.
	initial int

	// stale is set if chooseNodeID must compare the id with those of the other nodes again.
	stale bool

	// warned holds the nodes that were configured with the same id, so that each is logged once.
	warned map[string]bool

	// exhausted is set if the last search found no free id. A change of any node then starts
	// another.
	exhausted bool
}

// FirstNodeID hashes a node's permanent id to the small number in its message ids, which it keeps until a conflict.
func FirstNodeID(owner string) int {
	b, _ := hex.DecodeString(owner) // random
	h := fnv.New32a()
	_, _ = h.Write(b)
	return int(h.Sum32() % NodeIDs)
}

// NodeID returns the number that message ids of this node should contain now.
func (r *Registry) NodeID() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.own.node.NodeID
}

// reviewNodeID schedules a check for clashing node ids, if the changed node has this node's id or may have freed one.
func (r *Registry) reviewNodeID(changed *document) {
	if changed.node.NodeID == r.own.node.NodeID || r.nodeID.exhausted {
		r.nodeID.stale = true
	}
}

// chooseNodeID keeps message ids unique when another live node puts the same number, its node id, into them. The node
// with the higher permanent id takes a free number. If its number was configured, the other node does.
func (r *Registry) chooseNodeID() {
	state, self := &r.nodeID, r.own.node
	if !state.stale || self.NodeIDOrigin == NoNodeID {
		return
	}
	state.stale = false
	mustChange := false
	for _, d := range r.docs.all {
		sameNumber := d.node.NodeIDOrigin != NoNodeID && d.node.NodeID == self.NodeID
		otherConfigured := d.node.NodeIDOrigin == GivenNodeID
		switch {
		case d == r.own || !d.alive || !sameNumber:
		case self.NodeIDOrigin == ChosenNodeID:
			mustChange = mustChange || otherConfigured || d.owner < r.own.owner
		case otherConfigured && !state.warned[d.owner]:
			state.warned[d.owner] = true
			r.log.Warn("another node was given the same node id, so message ids are not unique in the mesh: give each its own --node-id",
				"node-id", self.NodeID, "other", d.node.Name)
		}
	}
	if !mustChange {
		return
	}
	free, found := r.freeNodeID()
	switch {
	case found:
		r.log.Info("changed the node id, because another node has the same", "old", self.NodeID, "node-id", free)
		sleep.Signal(r.changes)
		self.NodeID = free
		r.put(key(kindNode), self.encode(), noExpiry)
		r.saveWithin(saveSoon)
	case !state.exhausted:
		r.log.Warn("all node ids are taken, so message ids are not unique in the mesh: remove a node", "node-id", self.NodeID)
	}
	state.exhausted = !found
}

const nodeIDStride = 389 // has no divisor in common with NodeIDs, so a search visits all

// freeNodeID returns a number for this node's message ids that no live node uses. Dead nodes may return with their
// messages, so their numbers are a last resort, the longest dead first. Each node starts its search elsewhere, so that
// concurrent searches seldom collide.
func (r *Registry) freeNodeID() (id int, found bool) {
	diedAt := r.missing()
	userOf := make(map[int]*document, len(r.docs.all)) // the live node with each node id or, if all are dead, the last one to die
	for _, d := range r.docs.all {
		if d.leftEmpty() || d == r.own || d.node.NodeIDOrigin == NoNodeID {
			continue
		}
		other := userOf[d.node.NodeID]
		if other == nil || d.alive || (!other.alive && diedAt[other.owner].Before(diedAt[d.owner])) {
			userOf[d.node.NodeID] = d
		}
	}
	first := FirstNodeID(r.own.owner)
	for i := range NodeIDs {
		next := (first + i*nodeIDStride) % NodeIDs
		d := userOf[next]
		if d == nil {
			return next, true
		}
		if !d.alive && (!found || diedAt[d.owner].Before(diedAt[userOf[id].owner])) {
			id, found = next, true
		}
	}
	return id, found
}

// ErrMeshFull means that no node id is free for a starting node.
var ErrMeshFull = fmt.Errorf("the mesh is full: other live nodes have all %d node ids that message ids have room for; "+
	"drain one of them (nsqmesh node drain), or start this node in another mesh", NodeIDs)

// Admit returns ErrMeshFull if other live nodes have all node ids. Call it before Advertise, once this node knows the others. A node
// that they know from before its restart is always admitted: a newcomer may have taken its node id meanwhile.
func (r *Registry) Admit() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, found := r.freeNodeID(); found || r.knownToOthers {
		return nil
	}
	return ErrMeshFull
}

const (
	// refuteWindow and refuteLimit tell a clone from a restore: a node that had to refute that
	// often within the window assumes a clone, and holds off. A lower limit could mistake a restore
	// for a clone, and a higher one lets clones outbid each other for longer.
	refuteWindow = time.Minute
	refuteLimit  = 3
)

// refute handles a peer whose copy of this node's document is newer than the original, which means that this node was
// restored from a backup or has a clone. It republishes the document under a higher generation, so that it wins.
func (r *Registry) refute(theirs digestEntry) {
	r.knownToOthers = r.knownToOthers || theirs.generation > 0
	if !r.own.behind(theirs) || theirs.generation >= maxNumber { // no real generation reaches maxNumber
		return
	}
	if r.hasClone() {
		r.clock.schedule(r.clock.now() + refuteWindow)
		return // a clone does the same, and the two would never stop
	}
	r.refuted = append(r.refuted, r.clock.now())
	r.beginGeneration(theirs.generation + 1)
	r.log.Warn("another copy of this node's document was newer", "id", r.opts.ID, "generation", r.own.generation)
	if r.hasClone() {
		r.log.Error("another node uses the id of this one; give one of them its own data directory", "id", r.opts.ID)
	}
}

// Rejoin begins a new generation if the mesh has forgotten the present one, as a restart would. Forgets that other
// nodes have saved no longer apply then.
func (r *Registry) Rejoin(forgotten uint64) {
	r.mu.Lock()
	defer r.commitAndUnlock()
	if forgotten == r.own.generation && forgotten < maxNumber {
		r.beginGeneration(forgotten + 1)
		r.log.Info("rejoined the mesh, which had forgotten this node", "generation", r.own.generation)
	}
}

// beginGeneration publishes this node's document again, under a higher generation. r.mu is held.
func (r *Registry) beginGeneration(generation uint64) {
	r.own.restart(generation)
	r.index.markDocument(r.own)
	r.saveWithin(saveSoon)
}

// hasClone reports whether another process seems to run under this node's id: peers have lately shown several versions
// of this node's document that it did not write.
func (r *Registry) hasClone() bool {
	for len(r.refuted) > 0 && r.clock.now()-r.refuted[0] > refuteWindow {
		r.refuted = r.refuted[1:]
	}
	return len(r.refuted) >= refuteLimit
}
