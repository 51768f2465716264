package gossip

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

const (
	// maxJoins limits the addresses that pick returns for one round. With more, a partition would
	// heal sooner, but each join exchanges the whole list of members.
	maxJoins = 3

	// recentlyMissing is how long a missing member is looked for eagerly. Then the nodes take turns.
	recentlyMissing = 10 * time.Minute

	// recentSearchers is about how many nodes look for a recently missing member in each round. More
	// would flood it when it returns, and fewer would find it later.
	recentSearchers = 8
)

// The packets that announce a new process can miss a node, and memberlist repairs that only after up to 90 s. So a node that knows of a run
// from the state alone exchanges members with a live one.
const (
	// missedRestartAfter is how long the announcement is awaited, and the pause between two
	// exchanges.
	missedRestartAfter = 2 * time.Second

	// missedRestartUntil is when the exchanges stop, because that run has most likely ended.
	missedRestartUntil = 10 * time.Second
)

// target is an address to join. The id of its member is empty for seeds.
type target struct {
	addr netip.AddrPort
	id   string
}

// census sorts the members by what the joiner does about them. It is taken after a change, so that a round need not visit them.
type census struct {
	// version is the member table's change counter when this census was taken. A different value in
	// the table makes update take the census again.
	version uint64

	takenAt time.Time

	// alive holds the gossip addresses of this node, and of the live members that memberlist lists.
	alive map[netip.AddrPort]bool

	// listedDead holds the ids of the members that count as dead although memberlist lists them. A
	// join would change nothing, but a probe may.
	listedDead []string

	// unlisted holds the live members that memberlist has yet to learn of.
	unlisted []target

	// recent and old hold the missing members to look for, the recent ones often and the old ones
	// rarely. A member is old after recentlyMissing, or if it stopped cleanly.
	recent []target
	old    []target

	// missedRestarts holds the recent times at which the gossiped state showed a restart of an absent
	// member that memberlist had not announced. The joiner then asks a live member for its list.
	missedRestarts []time.Time

	// complete is set if each member with a known address is alive and listed, or has said goodbye.
	complete bool

	// hasPeers is set if another member counts as alive.
	hasPeers bool

	// permanentAlive and permanentGone say whether some other member that is not a sidecar is
	// alive, and whether one is gone.
	permanentAlive, permanentGone bool
}

// update regroups the members into live and missing ones, if they have changed or the lists are old. The joiner picks
// the addresses to try from these lists, so it need not scan all members in each round.
func (c *census) update(n *node) {
	version := n.table.version.Load()
	if version == c.version && time.Since(c.takenAt) < recentlyMissing/10 {
		return
	}
	live := n.table.countLive()
	*c = census{version: version, takenAt: time.Now(), alive: make(map[netip.AddrPort]bool, live+1), complete: true, hasPeers: live > 0}
	c.alive[n.advertise] = true
	n.table.each(c.add)
	for _, list := range []*[]target{&c.unlisted, &c.recent, &c.old} {
		*list = slices.DeleteFunc(*list, func(t target) bool { return c.alive[t.addr] })
	}
}

// add files a member as alive, or under the way to find it again: by a probe, or by frequent or rare join attempts.
func (c *census) add(r *record) {
	p := r.shown
	t := target{p.addr, p.id}
	if !p.sidecar && p.addr.Port() != 0 {
		c.permanentAlive = c.permanentAlive || r.status.Alive()
		c.permanentGone = c.permanentGone || !r.status.Alive()
	}
	if c.takenAt.Sub(r.missedRestartAt) < missedRestartUntil && !r.lastRun.left {
		c.missedRestarts = append(c.missedRestarts, r.missedRestartAt)
	}
	switch {
	case p.addr.Port() == 0: // its address is unknown
		return
	case r.status.Alive() && p.listed:
		c.alive[p.addr] = true
		return
	case r.status == Left && (p.met() || (r.lastRun.empty && c.hasPeers)):
		// The member will look for this node when it returns. One that left before this node started may not do so,
		// because each may have heard the other's goodbye. If it left without data, only a lone node looks for it.
		return
	case p.listed:
		c.listedDead = append(c.listedDead, r.id)
	case r.status.Alive():
		c.unlisted = append(c.unlisted, t)
	case c.takenAt.Sub(r.since) < recentlyMissing && r.status != Left:
		c.recent = append(c.recent, t)
	default:
		c.old = append(c.old, t)
	}
	c.complete = c.complete && r.status == Left
}

// hasMissedRestart reports whether this node recently learnt, at least atLeast ago, that an absent member has restarted. The
// gossiped state can show that before memberlist does.
func (c *census) hasMissedRestart(atLeast time.Duration) bool {
	return slices.ContainsFunc(c.missedRestarts, func(at time.Time) bool {
		return time.Since(at) >= atLeast && time.Since(at) < missedRestartUntil
	})
}

// pick returns up to maxJoins addresses to try joining: some seeds, then missing members, the most promising first. All
// live peers search too, so this node tries only its share of the missing members, rounded at random.
func (c *census) pick(seeds []target, peers int) []target {
	// ownPart is how many of the list this node tries, so that each target gets about that number of searchers.
	ownPart := func(list []target, searchers int) int {
		return (len(list)*searchers + rand.IntN(peers+1)) / (peers + 1)
	}
	leadingSeeds, maxOld := maxJoins-1, maxJoins
	if peers > 0 { // already in a mesh: try one seed first, and at most one member that has long been missing
		leadingSeeds, maxOld = 1, min(ownPart(c.old, 1), 1)
	}
	maxUnlisted := maxJoins
	if peers > fullMesh {
		maxUnlisted = 1 // one join brings all members; more would add to the overload that made memberlist lose them
	}
	seeds = sample(seeds, maxJoins)
	candidates := slices.Concat(
		seeds[:min(len(seeds), leadingSeeds)],
		sample(c.unlisted, maxUnlisted),
		sample(c.recent, ownPart(c.recent, recentSearchers)),
		sample(c.old, maxOld),
		seeds,
	)
	var picked []target
	for _, t := range candidates {
		if len(picked) < maxJoins && !slices.ContainsFunc(picked, func(o target) bool { return o.addr == t.addr }) {
			picked = append(picked, t)
		}
	}
	return picked
}

// sample returns up to n random targets, and no more than maxJoins. It changes the order of the list.
func sample(list []target, n int) []target {
	n = min(n, len(list), maxJoins)
	for i := range n {
		j := i + rand.IntN(len(list)-i)
		list[i], list[j] = list[j], list[i]
	}
	return list[:n]
}
