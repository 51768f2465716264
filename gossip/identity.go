package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// meshID identifies the mesh that a node belongs to. Nodes with different final ids refuse each other.
//
// A node that has always been alone has no id, and proposes one in each handshake. Several parts of a new mesh may
// agree on ids before they meet, so an id begins as provisional: it gives way to a final one, and to a lower
// provisional one. It becomes final once no member has been missing for a while. From then on it never changes, so
// both sides of a partition keep it.
type meshID struct {
	// number is 0 while the node has no id.
	number uint64

	final bool
}

func (id meshID) String() string { return fmt.Sprintf("%016x", id.number) }

// admits reports whether nodes with these mesh ids may join: the ids are equal, or one is provisional and can change.
func (id meshID) admits(other meshID) bool {
	return id.number == other.number || !id.final || !other.final
}

// merge returns the id that two groups of nodes keep when they meet. Any id wins over none (0), a final id over a
// provisional one, and of two provisional ids the lower one wins.
func (id meshID) merge(other meshID) meshID {
	switch {
	case other.number == 0 || (id.final && id.number != other.number):
		return id
	case id.number == other.number:
		return meshID{id.number, id.final || other.final}
	case id.number == 0 || other.final || other.number < id.number:
		return other
	}
	return id
}

// identity is this node's meshID and the file that keeps it.
type identity struct {
	disk files.System

	// file is Config.MeshFile. If it is empty, the id is kept only in memory.
	file string

	// changed wakes identityLoop, which saves and announces the id.
	changed chan struct{}

	// seedsAnswer is set while every resolved seed address answers, or is this node's own.
	// Mesh.Identity uses it to tell a mesh of one from a node that has failed to join.
	seedsAnswer atomic.Bool

	// seeksOthers is set while this node has seeds, and is not among them. Until it has a mesh id, it
	// then proposes one that loses to its seeds', so that it joins them and not the reverse.
	seeksOthers atomic.Bool

	// candidate is the id that this node proposes while it has none. It never changes.
	candidate uint64

	// formerPeers holds the ids of the members that this node remembers although it has lost the id
	// of their mesh. Only Listen writes it.
	formerPeers map[string]bool

	// changeMu is held while the id's number changes or is saved, and while a link or a chunk is
	// accepted, so that nothing of one mesh is applied in another. It is taken before mu.
	changeMu sleep.Mutex

	// saved is the id that this process last wrote to the file. changeMu guards it.
	saved meshID

	// mu guards id. It is never held during I/O, because memberlist's delegates take it.
	mu sync.Mutex

	id meshID
}

func (i *identity) get() meshID {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.id
}

// hasMesh reports whether this node has a mesh id, which it gets with its first link.
func (i *identity) hasMesh() bool { return i.get().number != 0 }

// merge adopts a member's mesh id if it wins over this node's. It never blocks.
func (i *identity) merge(other meshID) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if id := i.id.merge(other); id != i.id {
		i.id = id
		sleep.Signal(i.changed)
	}
}

// confirm reports whether other is this node's mesh id. If so and other is final, this node's id becomes final too.
func (i *identity) confirm(other meshID) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	same := i.id.number == other.number
	if same && other.final && !i.id.final {
		i.id.final = true
		sleep.Signal(i.changed)
	}
	return same
}

// proposal returns the mesh id to offer in a handshake: this node's id, or a candidate while it has none. The lower id
// wins, so a node that was told to join others sets a high bit in order to lose.
func (i *identity) proposal() meshID {
	candidate := i.candidate
	if i.seeksOthers.Load() {
		candidate |= joinerBit
	}
	return cmp.Or(i.get(), meshID{number: candidate})
}

// joinerBit is set in the candidate id of a node that was told to join others. The lower id wins, so theirs does, even if
// they have restarted while this node waited.
const joinerBit = 1 << 55

// newCandidate returns the mesh id that a node proposes while it has none. The lower id wins, and
// this one rises with the clock, so that a newcomer gives way to the nodes that were there first.
// Its top bits are set, so that it also gives way to the random ids of earlier releases.
func newCandidate() uint64 {
	return 0xff<<56 | uint64(time.Now().UnixMilli())<<13 | rand.Uint64N(1<<13)
}

// finalAfter is how long all members must have been together until the id of their mesh is final. If
// it were shorter, parts of a new mesh that meet late would refuse each other. If it were longer, so
// would be the time in which two meshes can merge by accident.
const finalAfter = time.Minute

// fileFormat is that of the files which this package writes. One with a higher number was written by a later release.
const fileFormat = 1

type identityFile struct {
	Format int    `json:"format"`
	Mesh   string `json:"mesh"`
	Final  bool   `json:"final"`
}

func (f identityFile) number() (uint64, error) { return strconv.ParseUint(f.Mesh, 16, 64) }

func identityFileOf(i *identity) files.StateFile[identityFile] {
	return files.StateFile[identityFile]{
		Disk: files.On(i.disk), Path: i.file, Format: fileFormat, Newline: true,
		OnDamage: files.Rebuild, Effect: "this node takes the mesh id of the members",
		Check: func(f identityFile) error {
			_, err := f.number()
			return err
		},
	}
}

func (i *identity) load(log *slog.Logger) error {
	saved, err := identityFileOf(i).Load(log)
	if !saved.Found {
		return err
	}
	number, _ := saved.Value.number() // Load has checked it
	i.mu.Lock()
	defer i.mu.Unlock()
	i.id = meshID{number, saved.Value.Final}
	return nil
}

func (i *identity) save() error {
	id := i.get()
	return identityFileOf(i).Save(identityFile{fileFormat, id.String(), id.final})
}

var errOtherMesh = errors.New("it belongs to another mesh")

// logRefusedMesh logs, once a minute, that a node of another mesh was refused. A seed of either node led to the contact.
func (j *joiner) logRefusedMesh(peer meta, addr netip.AddrPort) {
	j.warnOnceFor("other mesh"+peer.mesh.String(),
		"refused a node of another mesh: take its address out of the seeds or, if the two are to be one mesh, "+
			"stop the nodes of one, run nsqmesh mesh leave --data-path=DIR on each and start them with a seed of the other",
		"node", peer.name, "address", addr.String(), "its_mesh", peer.mesh.String(), "our_mesh", j.identity.get().String(),
		"file", j.identity.file)
}

// Identity returns the id of the mesh, or "" if this node has none yet. unjoined reports that the node has never met
// another one, and that some seed has yet to answer.
func (m *Mesh) Identity() (id string, unjoined bool) {
	if known := m.identity.get(); known.number != 0 {
		return known.String(), false
	}
	return "", len(m.cfg.Seeds) > 0 && m.table.countReachable() == 0 && !m.identity.seedsAnswer.Load()
}

// noteSilentSeeds records whether all seeds answer, so that Identity can tell a mesh of one from a failure to join.
func (j *joiner) noteSilentSeeds(seeds []netip.AddrPort) {
	silent := func(seed netip.AddrPort) bool { return !j.census.alive[seed] && j.nonMembers[seed].IsZero() }
	j.identity.seedsAnswer.Store(len(seeds) > 0 && !slices.ContainsFunc(seeds, silent))
}

// saveIdentity saves the id unless its file has it, and logs a failure. The caller holds identity.changeMu.
func (n *node) saveIdentity() {
	id := n.identity.get()
	if id == n.identity.saved {
		return
	}
	if err := n.identity.save(); err != nil {
		n.log.Warn("failed to save mesh id", "file", n.identity.file, "err", err)
		return
	}
	n.identity.saved = id
}

// identityLoop saves the mesh id when it has changed, and announces it.
func (m *Mesh) identityLoop(ms *membership) {
	for sleep.Until(ms.ctx, m.identity.changed) {
		m.identity.changeMu.Lock()
		m.saveIdentity()
		m.identity.changeMu.Unlock()
		_ = ms.list.UpdateNode(time.Nanosecond) // queues the update; the timeout avoids waiting until it is sent
		sleep.Signal(m.wakeSpreader)
	}
}

// finalizeMeshID makes the mesh id permanent once no member has been missing for a while. From then on, this node
// refuses nodes with another permanent id.
func (j *joiner) finalizeMeshID(complete bool) {
	id := j.identity.get()
	switch {
	case id.final:
	case !j.census.hasPeers || !complete || id.number == 0:
		j.completeSince = time.Time{}
	case j.completeSince.IsZero():
		j.completeSince = time.Now()
	case time.Since(j.completeSince) > finalAfter:
		j.identity.confirm(meshID{number: id.number, final: true})
	}
}
