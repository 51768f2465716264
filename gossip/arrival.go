package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// firstAfter is how long a node waits at least before it counts as the first of its mesh. Nodes
	// that start together have opened their ports by then. A higher value delays the first node's
	// start.
	firstAfter = 2 * time.Second

	// aloneAfter is how long a node waits for silent seeds before it goes on alone. It is longer than
	// resolvers usually remember that a name was not found. The node is not ready meanwhile.
	aloneAfter = 45 * time.Second
)

// arrival follows a starting node until it is in its mesh, or has found that it is the first one there.
type arrival struct {
	// done is set for good once this node has synced with a member, or found that it is the first.
	done atomic.Bool

	// resolved is set while every seed has an address.
	resolved atomic.Bool

	// isSeed is set if this node is among its own seeds, and found no other node when it started. It
	// may then join an established mesh that contacts it, which a new node otherwise refuses.
	isSeed atomic.Bool

	// isOnlySeed is set if besides that it has no other seed, and remembers no member.
	isOnlySeed atomic.Bool

	// invited is the final id of a mesh that this node has itself dialled, and so may join, or 0.
	invited atomic.Uint64

	// joinErr says why this node's state keeps it out of the mesh that it has found. It is nil
	// otherwise.
	joinErr atomic.Pointer[error]

	// ranAlone is set if this node started with something from an earlier run that could harm another
	// mesh, such as a policy (Config.Imposes). Its first join is then checked more strictly. Run sets
	// it once.
	ranAlone bool

	mu sync.Mutex

	// attempts holds the last attempt to join each address. Once done is set, only refusals are
	// added. mu guards it.
	attempts map[netip.AddrPort]attempt
}

// attempt is the result of a join.
type attempt struct {
	outcome outcome
	why     string // empty after a success
}

// outcome classifies an attempt to join an address.
type outcome int

const (
	unanswered   outcome = iota
	notListening         // the host says that nothing listens there
	rejected             // a node is there, but has another key, cluster name or mesh, or does not trust this host
	exchanged            // the two nodes have exchanged their lists of members
)

// failedAttempt classifies an error of memberlist's Join by its text, because memberlist does not wrap the cause.
// The words for the errors of sockets come from nameCause.
func failedAttempt(t target, err error) attempt {
	why := fmt.Sprint(err)
	if _, after, ok := strings.Cut(why, "failed to join "+t.addr.String()+": "); ok {
		why = strings.TrimSpace(after)
	}
	hungUp := strings.HasSuffix(why, "EOF") || strings.Contains(why, errReset.Error())
	switch {
	case hungUp && t.id != "":
		return attempt{unanswered, "it hung up: the address may belong to another node now"}
	case hungUp: // a node says why it refuses
		return attempt{unanswered, "it hung up: it may be a proxy without backends"}
	case strings.Contains(why, errOtherCluster.Error()):
		return attempt{rejected, "it has another --cluster-name"}
	case strings.Contains(why, notAdmitted):
		return attempt{rejected, why[strings.Index(why, notAdmitted):]}
	case strings.Contains(why, errNotForUs.Error()), strings.Contains(why, errNotListening.Error()):
		return attempt{notListening, why}
	case strings.Contains(why, errOtherMesh.Error()), strings.Contains(why, "crypt"): // "encrypt" or "decrypt"
		return attempt{rejected, why}
	}
	return attempt{unanswered, why}
}

// record keeps the result of a join attempt during startup, to decide whether this node is the first
// of its mesh. Later it keeps only refusals, for SeedRefusal.
func (a *arrival) record(addr netip.AddrPort, result attempt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.done.Load() || result.outcome == rejected {
		a.attempts[addr] = result
	} else {
		delete(a.attempts, addr)
	}
}

// SeedRefusal names a seed that has refused this node's last attempt to join, and the reason. It
// returns "" if there is none.
func (m *Mesh) SeedRefusal() string {
	seeds := m.knownSeeds()
	slices.SortFunc(seeds, netip.AddrPort.Compare)
	m.arrival.mu.Lock()
	defer m.arrival.mu.Unlock()
	for _, seed := range seeds {
		if last := m.arrival.attempts[seed]; last.outcome == rejected {
			return fmt.Sprintf("%s (%s)", seed, last.why)
		}
	}
	return ""
}

// refusal returns an error if a node rejected the last attempt to join it.
func (a *arrival) refusal() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	for addr, last := range a.attempts {
		if last.outcome == rejected {
			return fmt.Errorf("not let into the mesh by %s: %s", addr, last.why)
		}
	}
	return nil
}

// survey helps a lone node decide whether it is the first of its mesh. It reports whether one of the addresses is the
// node itself, as a successful join that brought no peer shows, and whether nothing listens at all the others. It drops
// the results for unlisted addresses.
func (a *arrival) survey(addresses []netip.AddrPort, own netip.AddrPort) (self, othersNotListening bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	current := make(map[netip.AddrPort]attempt, len(addresses))
	othersNotListening = true
	for _, addr := range addresses {
		current[addr] = a.attempts[addr]
		if addr == own || current[addr].outcome == exchanged {
			self = true
		} else if current[addr].outcome != notListening {
			othersNotListening = false
		}
	}
	a.attempts = current
	return self, othersNotListening
}

var errUnheard = errors.New("has not yet heard from the mesh")

// Arrived returns nil once this node has synced with a member or found itself the first node, and until then why not.
func (m *Mesh) Arrived() error {
	if err := m.arrival.joinErr.Load(); err != nil && !m.identity.hasMesh() {
		return fmt.Errorf("cannot join the mesh: %w", *err)
	}
	if m.arrival.done.Load() {
		return nil
	}
	return cmp.Or(m.arrival.refusal(), errUnheard)
}

// IsOnlySeed reports whether this node has found that its seeds name only itself, so that it has no
// mesh to join.
func (m *Mesh) IsOnlySeed() bool { return m.arrival.isOnlySeed.Load() }

// decideIfFirst decides whether a node without peers is the first of its mesh. A seed or a former member is the first if
// all other addresses refuse connections. Silent hosts prove nothing, so then the node waits for aloneAfter.
func (j *joiner) decideIfFirst(addresses []netip.AddrPort) {
	a, waited := &j.arrival, time.Since(j.began)
	if a.done.Load() || j.table.countReachable() > 0 || waited < firstAfter {
		return
	}
	for _, t := range slices.Concat(j.census.recent, j.census.old) {
		addresses = append(addresses, t.addr)
	}
	self, othersNotListening := a.survey(addresses, j.advertise)
	mayBeFirst := self || len(j.cfg.Seeds) == 0 || j.identity.hasMesh()
	switch {
	case mayBeFirst && othersNotListening && a.resolved.Load(): // it is certainly the first
	case waited < aloneAfter:
		return
	case a.refusal() != nil: // a live node has turned it away, so it is not alone
		return
	case !mayBeFirst && len(addresses) == 0: // none of its seeds has resolved yet
		return
	default:
		j.log.Warn("no other node answers, going on as the first node of the mesh: if there are others, check --gossip-seed")
	}
	a.isSeed.Store(self)
	a.isOnlySeed.Store(self && len(addresses) == 1 && a.resolved.Load())
	a.done.Store(true)
}

// expects reports whether this node may join the mesh of a peer. A new node with seeds joins an established mesh only
// through a seed or a member that it knows: an unrelated mesh may have this node's address among its own seeds.
func (n *node) expects(peer meta) bool {
	isNew := !n.identity.hasMesh() && len(n.cfg.Seeds) > 0
	if !isNew || !peer.mesh.final || n.arrival.isSeed.Load() {
		return true
	}
	if n.arrival.invited.Load() == peer.mesh.number { // this node has itself dialled that mesh
		return true
	}
	_, known := n.table.member(peer.id)
	return known
}

// uninvited begins the error with which NotifyMerge refuses a mesh that the node does not expect. memberlist does not
// tell its delegate who has dialled, but it returns this text from the node's own joins.
const uninvited = "no seed has led to mesh "

// invite reports whether this node's own join failed only because a new node refuses unknown meshes. The node dialled
// that mesh itself, so invite allows it for the retry. The mesh id is available only in the error's text.
func (a *arrival) invite(failed attempt) bool {
	var id uint64
	if _, err := fmt.Sscanf(failed.why, uninvited+"%x", &id); err != nil {
		return false
	}
	a.invited.Store(id)
	return true
}
