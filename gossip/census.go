package gossip

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

const (
	maxJoins        = 3                // attempts at once
	recentlyMissing = 10 * time.Minute // after this, the nodes take turns to look for a member
	seekers         = 8                // nodes that look for it in each round before that
)

// The packets that announce a new process can miss a node, and memberlist repairs that only after up to 90 s. So a node that knows of a run
// from the state alone exchanges members with a live one.
const (
	unheardAfter = 2 * time.Second  // and between two exchanges
	unheardUntil = 10 * time.Second // then the run has most likely ended
)

// target is an address to join. The id of its member is empty for seeds.
type target struct {
	addr netip.AddrPort
	id   string
}

// census sorts the members by what the joiner does about them. It is taken after a change, so that a round need not visit them.
type census struct {
	version uint64 // of the table
	takenAt time.Time

	alive    map[netip.AddrPort]bool // this node's address among them
	doubted  []string                // dead, but listed by memberlist: a join would change nothing, a probe may
	unlisted []target                // alive, which memberlist must learn
	recent   []target                // missing for less than recentlyMissing
	old      []target                // missing for longer, or stopped
	unheard  []time.Time             // since when runs are known from the state alone

	complete bool // no member is missing without a goodbye
	company  bool // some member is alive
}

// update takes the census again if it is outdated.
func (c *census) update(n *node) {
	version := n.table.version.Load()
	if version == c.version && time.Since(c.takenAt) < recentlyMissing/10 {
		return
	}
	live := n.table.countLive()
	*c = census{version: version, takenAt: time.Now(), alive: make(map[netip.AddrPort]bool, live+1), complete: true, company: live > 0}
	c.alive[n.advertise] = true
	n.table.each(c.add)
	for _, list := range []*[]target{&c.unlisted, &c.recent, &c.old} {
		*list = slices.DeleteFunc(*list, func(t target) bool { return c.alive[t.addr] })
	}
}

func (c *census) add(r *record) {
	p := r.shown
	t := target{p.addr, p.id}
	if c.takenAt.Sub(r.unheardAt) < unheardUntil && !r.lastRun.left {
		c.unheard = append(c.unheard, r.unheardAt)
	}
	switch {
	case p.addr.Port() == 0:
		return
	case r.status.Alive() && p.listed:
		c.alive[p.addr] = true
		return
	case r.status == Left && (p.instance != 0 || r.lastRun.empty && c.company):
		// It will look for this node. That is not certain if it left before this node's start: each may have heard the other's goodbye.
		return
	case p.listed:
		c.doubted = append(c.doubted, r.id)
	case r.status.Alive():
		c.unlisted = append(c.unlisted, t)
	case c.takenAt.Sub(r.since) < recentlyMissing && r.status != Left:
		c.recent = append(c.recent, t)
	default:
		c.old = append(c.old, t)
	}
	c.complete = c.complete && r.status == Left
}

// hasUnheard reports whether a run that may still last has been known from the state alone for some time.
func (c *census) hasUnheard(atLeast time.Duration) bool {
	return slices.ContainsFunc(c.unheard, func(at time.Time) bool { return time.Since(at) >= atLeast && time.Since(at) < unheardUntil })
}

// pick returns the targets of one round: seeds first, but with room for members, of which the most promising come first. living counts
// the other nodes that share the search.
func (c *census) pick(seeds []target, living int) []target {
	share := func(list []target, nodes int) int { return (len(list)*nodes + rand.IntN(living+1)) / (living + 1) }
	first, old := maxJoins-1, maxJoins
	if living > 0 {
		first, old = 1, min(share(c.old, 1), 1)
	}
	unlisted := maxJoins
	if living > fullMesh {
		unlisted = 1 // it brings the news of all, and more would feed the overload that made memberlist lose them
	}
	seeds = sample(seeds, maxJoins)
	candidates := slices.Concat(
		seeds[:min(len(seeds), first)],
		sample(c.unlisted, unlisted),
		sample(c.recent, share(c.recent, seekers)),
		sample(c.old, old),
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
