package gossip

import (
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// forgetAfter is how long a missing member is remembered and looked for.
	forgetAfter = 72 * time.Hour
	// proofDelay is how long after a refused connection a UDP answer proves that the process is alive after all.
	proofDelay = time.Second
	// replaceAfter is how long a member must be gone before another one with its name replaces it.
	replaceAfter = 3 * time.Second
)

// table holds all members but this node. Its lock is a leaf, because memberlist's delegates take it.
type table struct {
	silence, doubtFor time.Duration
	changed           func() // must not block

	mu        sync.Mutex
	byID      map[string]*record
	byPeer    map[string]*process // by the name in memberlist
	lastOrder uint64

	removed   map[string]removal   // by the name in memberlist, which may still send to them
	forgotten map[string]time.Time // ids, and since when

	answeredAt   time.Time // when any member last answered by UDP
	isolated     bool
	graceUntil   time.Time // until then members that are still silent stay spared
	sweptAt      time.Time
	stalledUntil time.Time // until then silence may be this node's own fault
}

func newTable(silence, doubtFor time.Duration, changed func()) *table {
	return &table{silence: silence, doubtFor: doubtFor, changed: changed,
		byID: make(map[string]*record), byPeer: make(map[string]*process),
		removed: make(map[string]removal), forgotten: make(map[string]time.Time)}
}

// processOf returns the process that m describes and adds it if it is new. t.mu is held.
func (t *table) processOf(m meta, addr netip.AddrPort) *process {
	r := t.byID[m.id]
	if r == nil {
		r = &record{procs: make(map[uint64]*process)}
		t.byID[m.id] = r
	}
	p := r.procs[m.instance]
	if p == nil {
		t.lastOrder++
		p = &process{order: t.lastOrder}
		r.procs[m.instance] = p
		t.byPeer[m.peerName()] = p
	}
	p.meta, p.addr = m, addr
	return p
}

// remember adds a member that an earlier run of this node knew, or that others know.
func (t *table) remember(k knownMember) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.processOf(meta{id: k.ID, name: k.Name, addressed: k.Addressed}, k.addr)
	r := t.byID[k.ID]
	r.status, r.since = Dead, time.Unix(k.LostAt, 0)
	t.reevaluate()
}

// reevaluate updates the status of all members, after evidence or the time has changed. t.mu is held.
func (t *table) reevaluate() {
	now, changed, talking := time.Now(), false, false
	for _, r := range t.byID {
		shown := r.shown
		r.evaluate(now, t.silence)
		changed = changed || r.shown != shown
		talking = talking || r.receiving(now, t.silence)
	}
	changed = t.reviewIsolation(now, talking) || changed
	for _, r := range t.byID {
		if status := t.statusOf(r, now); status != r.status {
			r.status, r.since, changed = status, now, true
		}
		for instance, p := range r.procs { // remove processes that another one has replaced
			if p != r.shown && !p.listed && p.link == nil {
				delete(r.procs, instance)
				t.removeProcess(p, now)
			}
		}
	}
	if changed {
		t.changed()
	}
}

// markListed records that memberlist counts a node as alive. It reports whether this node should probe it: the news may be older than
// the proof that the process has ended, so only an answer overrules that.
func (t *table) markListed(m meta, addr netip.AddrPort) (doubtful bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.processOf(m, addr)
	if !p.listed {
		doubtful, p.silentSince = p.ended, time.Time{}
	}
	p.listed, t.answeredAt = true, time.Now()
	p.left = p.left || m.leaving
	t.reevaluate()
	t.changed() // an address may be new
	return doubtful
}

// markUnlisted records that memberlist no longer counts a node as alive. It reports whether this node should probe it.
func (t *table) markUnlisted(peerName string, m meta) (doubtful bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.byPeer[peerName]
	if p == nil {
		return false
	}
	p.listed = false
	p.left = p.left || m.leaving
	doubtful = t.doubtDeath(p)
	t.reevaluate()
	return doubtful
}

// markLinked records a new link, markUnlinked its end. When both ends dial at the same moment, one link is closed before the other is
// recorded, so the order of these calls does not matter.
func (t *table) markLinked(m meta, addr netip.AddrPort, l *link) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.forgotten, m.id) // it is back
	p := t.processOf(m, addr)
	p.ended, p.silentSince = false, time.Time{}
	if !l.closed() {
		p.link = l
	}
	t.reevaluate()
}

func (t *table) markUnlinked(l *link) {
	t.updateProcess(l.peer.id, l.peer.instance, func(p *process) {
		if p.link == l {
			p.link = nil
		}
	})
}

// markLeft records a goodbye. It reports whether the goodbye is new.
func (t *table) markLeft(id string, instance uint64) (news bool) {
	t.updateProcess(id, instance, func(p *process) { news, p.left = !p.left, true })
	return news
}

// markEnded records the proof that a process has ended.
func (t *table) markEnded(id string, instance uint64) {
	t.updateProcess(id, instance, func(p *process) {
		if p.link == nil || p.link.closed() { // otherwise it has connected again meanwhile
			p.ended, p.endedAt = true, time.Now()
		}
	})
}

// markExpelled records that a process has no valid key. For the mesh it has ended, until it shows one.
func (t *table) markExpelled(id string, instance uint64) {
	t.updateProcess(id, instance, func(p *process) { p.ended, p.endedAt = true, time.Now() })
}

// markSilent records that no member receives anything from a process.
func (t *table) markSilent(id string, instance uint64) {
	t.updateProcess(id, instance, func(p *process) { p.silentSince = time.Now() })
}

func (t *table) updateProcess(id string, instance uint64, f func(*process)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.byID[id]; r != nil && r.procs[instance] != nil {
		f(r.procs[instance])
		t.reevaluate()
	}
}

// markAnswered records an answer to a UDP probe. It overrules an older proof that the process had ended.
func (t *table) markAnswered(peerName string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.byPeer[peerName]
	if p == nil {
		return
	}
	delete(t.forgotten, p.id)
	t.answeredAt = time.Now()
	p.silentSince, p.answeredAt = time.Time{}, t.answeredAt
	if p.ended && time.Since(p.endedAt) > proofDelay {
		p.ended = false
	}
	t.reevaluate()
}

// sweep updates statuses that depend on time, such as those of silent links. It returns the members that the mesh should forget,
// because they were away for too long or were replaced.
func (t *table) sweep() (gone []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reevaluate()
	now := time.Now()
	for id, r := range t.byID {
		switch away := now.Sub(r.since); {
		case r.status.Alive():
		case t.forgottenLocked(id):
			t.remove(id)
		case away > forgetAfter, away > replaceAfter && t.replaced(r):
			gone = append(gone, id)
		}
	}
	t.expire(now)
	t.sweptAt = now
	return gone
}

func (t *table) remove(id string) {
	now := time.Now()
	for _, p := range t.byID[id].procs {
		t.removeProcess(p, now)
	}
	delete(t.byID, id)
	t.changed()
}

// unlistAll is called when memberlist has ended and no longer counts anybody as alive.
func (t *table) unlistAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.byID {
		for _, p := range r.procs {
			p.listed = false
		}
	}
	t.reevaluate()
}

func (t *table) isAlive(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.byID[id]
	return r != nil && r.status.Alive()
}

// randomListed returns up to n members that memberlist counts as alive, in the random order of a map.
func (t *table) randomListed(n int) (ids []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, r := range t.byID {
		if len(ids) < n && r.shown != nil && r.shown.listed {
			ids = append(ids, id)
		}
	}
	return ids
}

// countAlive returns the number of live members, without those that count as alive only because this node is isolated.
func (t *table) countAlive() (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.byID {
		if r.verdict.Alive() && !t.isolated {
			n++
		}
	}
	return n
}

func (t *table) isIsolated() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.isolated
}

// members returns all members, sorted by id.
func (t *table) members() []Member {
	t.mu.Lock()
	list := make([]Member, 0, len(t.byID)+1)
	for _, r := range t.byID {
		list = append(list, r.member())
	}
	t.mu.Unlock()
	slices.SortFunc(list, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return list
}

func (t *table) member(id string) (Member, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.byID[id]; r != nil {
		return r.member(), true
	}
	return Member{}, false
}
