package gossip

import (
	"net/netip"
	"slices"
	"time"
)

// Status is a member's liveness, as seen by this node.
type Status uint8

const (
	Alive   Status = iota + 1
	Suspect        // silent, but not known to be dead: it still counts as alive
	Dead
	Left // it said goodbye
)

func (s Status) String() string {
	switch s {
	case Alive:
		return "alive"
	case Suspect:
		return "suspect"
	case Dead:
		return "dead"
	case Left:
		return "left"
	}
	return "unknown"
}

// Alive reports whether a member of that status counts as alive.
func (s Status) Alive() bool { return s == Alive || s == Suspect }

// Member describes one member.
type Member struct {
	ID, Name  string
	Instance  uint64 // changes with every restart
	Addr      string // gossip address; empty if only other nodes have met it
	LinkAddr  string // address for links; empty if it accepts none
	Status    Status
	Since     time.Time // of that status, by this node's clock
	Empty     bool      // it has left, and holds nothing that the mesh would miss
	Self      bool
	Linked    bool
	RoundTrip time.Duration // over the link; 0 if unknown

	Outdated     bool // it is refused with ErrOutdated
	AfterGoodbye bool // its run before this one is known to have stopped cleanly

	meta meta
	addr netip.AddrPort
}

// process is one run of a member. A restarted member has two for a while: the old one stays until all members agree that it
// is dead.
type process struct {
	meta
	addr         netip.AddrPort // where it gossips
	addrText     string
	linkAddrText string
	order        uint64 // creation order; the latest process is shown
	listed       bool   // memberlist counts it as alive
	left         bool
	ended        bool // its host refuses connections, so the process has ended
	endedAt      time.Time
	silentSince  time.Time // no member has received anything from it since then; zero: some member may have
	lostAt       time.Time // when memberlist and the link had both given it up
	link         *link

	postponedUntil time.Time // until then a report of its death does not count
	answeredAt     time.Time // when it last answered a probe of this node
	verifying      bool      // verifyDeath is at work
	lifeSignAt     time.Time // when it last refuted its death, or markPacket saw its address
}

// evaluate returns the status that follows from the evidence, the strongest first: a goodbye, a refused connection, silence that
// other members confirm, a link that carries data, and memberlist, whose probes may get lost in one direction.
func (p *process) evaluate(now time.Time, silence time.Duration) Status {
	talking := p.receiving(now, silence)
	if p.link != nil && p.link.lastReadAt().After(p.silentSince) {
		p.silentSince = time.Time{} // newer data refutes the silence
	}
	silent := !p.silentSince.IsZero()
	if !silent && (p.listed || talking) {
		p.lostAt = time.Time{}
	} else if p.lostAt.IsZero() {
		p.lostAt = now // deathUnconfirmed counts only answers after this time
	}
	switch {
	case p.left:
		return Left
	case p.ended, silent: // memberlist may not have noticed yet
		return Dead
	case talking:
		return Alive
	case p.listed && p.link != nil: // its link has gone quiet
		return Suspect
	case p.listed:
		return Alive
	case p.deathUnconfirmed(now, silence):
		return Suspect
	}
	return Dead
}

// met reports whether this node has seen the process running, rather than only read or heard about its member.
func (p *process) met() bool { return p.instance != 0 }

func (p *process) receiving(now time.Time, silence time.Duration) bool {
	return p.link != nil && now.Sub(p.link.lastReadAt()) < silence
}

// record is one member: the processes that were seen under its id.
type record struct {
	id              string
	rank            uint64 // random; see roster.neighbours
	procs           []*process
	shown           *process // the process with the best status, which represents the member
	latest          *process // the newest process, even if it is no longer in procs
	previous        *process // the one before latest; may be nil
	status          Status
	since           time.Time
	verdict         Status    // the status by the evidence alone, without regard to this node's isolation
	aliveAt         time.Time // when that was last Alive; not updated while the member is steady
	spared          bool      // silence alone does not make it dead (isolation.go)
	watched         bool      // it is in roster.watched
	lastRun         lastRun   // zero while it is alive
	missedRestartAt time.Time // when the state showed a run that this node has not met
}

func (r *record) process(instance uint64) *process {
	for _, p := range r.procs {
		if p.instance == instance {
			return p
		}
	}
	return nil
}

// noteRun tracks a member's last two processes, to tell later whether a restart followed a clean stop. Late gossip may
// add a process again without its goodbye, so p never replaces an entry for the same process that has one.
func (r *record) noteRun(p *process, instance uint64) {
	switch {
	case r.previous != nil && r.previous.instance == instance: // late news of the run before
	case r.latest == nil || r.latest.instance != instance: // a new run
		r.previous, r.latest = r.latest, p
	case !r.latest.left: // the same run, whose goodbye is yet to come
		r.latest = p
	}
}

// statusKnown reports whether this node has seen the member since its own start, or knows that it stopped cleanly.
func (r *record) statusKnown() bool { return r.status == Left || r.shown.met() }

// steady reports whether the member is alive and needs no periodic check, as most are in a large mesh.
func (r *record) steady() bool { return r.verdict == Alive && !r.watched }

// needsWatching reports whether time alone can change the member's status, so that each sweep must visit it.
func (r *record) needsWatching(now time.Time) bool {
	if slices.ContainsFunc(r.procs, func(p *process) bool { return p.link != nil }) {
		return true
	}
	// A death is not settled while memberlist disagrees, or while it may turn out that this node was the one cut off.
	return r.status == Suspect || (r.status == Dead && (r.shown.listed || r.aliveLately(now)))
}

// evaluate judges a member by its most alive process, the latest among equals. After a restart it briefly has two.
func (r *record) evaluate(now time.Time, silence time.Duration) {
	r.shown = nil
	for _, p := range r.procs {
		s := p.evaluate(now, silence)
		if r.shown == nil || s < r.verdict || (s == r.verdict && p.order > r.shown.order) { // a lower Status is more alive
			r.shown, r.verdict = p, s
		}
	}
	switch {
	case r.verdict == Alive:
		r.aliveAt, r.lastRun, r.missedRestartAt = now, lastRun{}, time.Time{} // the last two describe only an absent member
	case r.lastRun.left: // it is known to have stopped cleanly, even if this node missed the goodbye
		r.verdict = Left
	}
}

func (r *record) receiving(now time.Time, silence time.Duration) bool {
	return slices.ContainsFunc(r.procs, func(p *process) bool { return p.receiving(now, silence) })
}

func (r *record) member() Member {
	p := r.shown
	m := Member{
		ID: p.id, Name: p.name, Instance: p.instance, Addr: p.addrText, LinkAddr: p.linkAddrText,
		Status: r.status, Since: r.since, Linked: p.link != nil, meta: p.meta, addr: p.addr, Empty: r.lastRun.empty,
	}
	m.AfterGoodbye = r.previous != nil && r.previous.left
	if p.link != nil {
		m.RoundTrip = time.Duration(p.link.rtt.Load())
	}
	return m
}

// reported returns the member as other packages see it, unless its status is unknown.
func (r *record) reported() (m Member, known bool) {
	if !r.statusKnown() {
		return Member{}, false
	}
	m = r.member()
	m.Outdated = m.meta.isOutdated()
	return m, true
}

// linkAddr takes the host from the gossip address if the member announced only a port.
func (m meta) linkAddr(gossip netip.AddrPort) string {
	switch ip := m.link.Addr(); {
	case m.link.Port() == 0:
		return ""
	case !ip.IsValid() || ip.IsUnspecified():
		return netip.AddrPortFrom(gossip.Addr(), m.link.Port()).String()
	}
	return m.link.String()
}
