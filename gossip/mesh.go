package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/nsqmesh/nsqmesh/internal/loglimit"
	"github.com/nsqmesh/nsqmesh/internal/proxyheader"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// Mesh is this node's part in a mesh. Each of its parts has one job and a file of its own:
//
//   - joiner finds nodes that should be members (join.go, arrival.go),
//   - linker keeps links to members (linker.go) with the same mesh id (history.go), and tests that it can dial them (reach.go),
//   - prober detects dead members (prober.go, verify.go),
//   - departureSync learns which members went while this node was away (departures.go),
//   - replicator makes the state the same everywhere (replicator.go),
//   - services answers the calls and streams of other members (services.go).
type Mesh struct {
	*node
	*joiner
	*linker
	*prober
	*replicator
	*services

	// configErr is what New found wrong with the configuration. Listen returns it.
	configErr error

	// changes wakes notifyLoop, which calls Config.OnChange.
	changes chan struct{}

	transport    *transport
	linkListener net.Listener
	closing      sync.Once

	// ended and lastPeers are the last membership, and some members that were alive at its end. Run
	// sets them for SayLastWord.
	ended     *membership
	lastPeers []Member
}

// node holds the state that all parts of a Mesh share.
type node struct {
	cfg Config

	// profile holds the intervals and timeouts that suit the mesh's network.
	profile profile

	log      *slog.Logger
	logLimit loglimit.Limiter
	started  time.Time
	keyring  *memberlist.Keyring
	framer   *framer
	identity *identity

	// arrival tracks this node's start, until it has joined its mesh or found that it is the first
	// node.
	arrival arrival

	table *table
	links *links

	// sessions tracks which key or certificate each open connection was authenticated with.
	sessions *sessions

	// protocol is the version that this node announces. It is Protocol, except in tests.
	protocol uint8

	// delays tracks how late answers come, so that timeouts grow on a slow network or a busy CPU.
	delays delayTracker

	// pingDelay is how much later than usual a ping may come in a large or slow mesh, as of the last beat.
	pingDelay atomic.Int64

	stats counters

	// advertise and linkAdvertise are the addresses that others dial for gossip and for links. Listen
	// sets them. linkAdvertise is invalid if this node accepts no links.
	advertise     netip.AddrPort
	linkAdvertise netip.AddrPort

	// membership is this node's current stay in the mesh, from a join to a leave. It is nil before
	// Run, after it, and while this node waits for another one with its name or id to go.
	membership atomic.Pointer[membership]

	// forwards queues frames for forwardLoop.
	forwards chan forward

	// wakeLinker tells maintainLoop that a member may need a link.
	wakeLinker chan struct{}

	// wakeJoiner tells joinLoop that a member may need to be joined.
	wakeJoiner chan struct{}

	// wakeSpreader tells spreadLoop that memberlist has something to gossip.
	wakeSpreader chan struct{}
}

// New returns a mesh. It does no I/O; Listen reports errors in the configuration.
func New(cfg Config) *Mesh {
	cfg.setDefaults()
	signal := func() chan struct{} { return make(chan struct{}, 1) }
	n := &node{
		cfg: cfg, profile: profiles[cfg.Profile], log: cfg.Log, started: time.Now(), framer: newFramer(), links: &links{byID: make(map[string]*link)},
		identity: &identity{
			disk: cfg.Disk, file: cfg.MeshFile, changed: signal(), candidate: newCandidate(), formerPeers: map[string]bool{},
		},
		arrival:  arrival{attempts: map[netip.AddrPort]attempt{}},
		protocol: Protocol,
		forwards: make(chan forward, maxForwards), wakeLinker: signal(), wakeJoiner: signal(), wakeSpreader: signal(),
	}
	m := &Mesh{node: n, configErr: cfg.check(), changes: signal()}
	verifyTime := (verifyProbes + 1) * n.profile.probeTimeout
	n.table = newTable(n.profile.silence, verifyTime, m.membersChanged)
	n.keyring, _ = memberlist.NewKeyring(nil, nil)
	n.sessions = &sessions{ring: n.keyring.GetKeys, tls: n.cfg.TLS, open: make(map[*session]credential)}
	for _, key := range cfg.Keys {
		if err := n.keyring.AddKey(key); err != nil && m.configErr == nil {
			m.configErr = fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	m.prober = &prober{node: n, probing: make(chan struct{}, maxProbing), turn: signal()}
	m.joiner = &joiner{node: n, prober: m.prober, nonMembers: make(map[netip.AddrPort]time.Time)}
	m.replicator = &replicator{node: n, pushed: make(chan push, maxPushed), wake: signal(), answering: make(chan struct{}, maxAnswering)}
	m.services = &services{node: n, replicator: m.replicator, serving: make(chan struct{}, maxServing)}
	m.Handle(kindHash, m.answerHash)
	m.Handle(kindHeard, m.answerHeard)
	departureSync := &departureSync{node: n}
	m.Handle(kindDepartures, departureSync.answer)
	m.Handle(kindAbsences, departureSync.answerAbsences)
	m.linker = &linker{node: n, departureSync: departureSync, prober: m.prober, services: m.services, replicator: m.replicator,
		handshakes: make(chan struct{}, maxHandshakes), reach: reach{byID: map[string]*dialRecord{}}, tests: make(chan struct{}, maxTests)}
	return m
}

// Listen reads the members of the last run and binds the sockets, so that both are known before Run announces this node.
func (m *Mesh) Listen() error {
	if m.configErr != nil {
		return m.configErr
	}
	if err := m.identity.load(m.log); err != nil {
		return err
	}
	m.membersFile.load(m.node)
	if id := m.identity.get(); id.number != 0 {
		m.history().SetMesh(id.number)
	} else { // if the id was lost, the saved members let this node recognize its own mesh
		m.table.each(func(r *record) { m.identity.formerPeers[r.id] = true })
	}
	t, err := listenGossip(m.node)
	if err != nil {
		return err
	}
	m.transport = t
	if m.advertise, err = m.advertised(m.cfg.Advertise, t.listener.Addr()); err != nil {
		m.Close()
		return fmt.Errorf("advertise gossip: %w", err)
	}
	if m.cfg.LinkBind == "" {
		return nil
	}
	if m.linkListener, err = m.cfg.Network.Listen(m.cfg.LinkBind); err != nil {
		m.Close()
		return fmt.Errorf("listen for links: %w", err)
	}
	if m.linkAdvertise, err = m.advertised(m.cfg.LinkAdvertise, m.linkListener.Addr()); err != nil {
		m.Close()
		return fmt.Errorf("advertise links: %w", err)
	}
	return nil
}

// advertised returns the address that other nodes should dial. It resolves the configured host, and
// takes a missing host or port from the bound address. If that is a wildcard, it picks one of this
// machine's IP addresses.
func (m *Mesh) advertised(configured string, bound net.Addr) (netip.AddrPort, error) {
	host, port, err := splitAddress(configured)
	if err != nil {
		return netip.AddrPort{}, err
	}
	own, err := netip.ParseAddrPort(bound.String())
	if err != nil {
		return netip.AddrPort{}, err
	}
	ip := own.Addr().Unmap()
	switch {
	case host != "":
		if ip, err = m.lookupOne(host); err != nil {
			return netip.AddrPort{}, err
		}
		if ip.IsUnspecified() {
			return netip.AddrPort{}, fmt.Errorf("%w: nobody can reach %s", ErrConfig, host)
		}
	case ip.IsUnspecified() && m.advertise.IsValid(): // links use the IP that was chosen for gossip
		ip = m.advertise.Addr()
	case ip.IsUnspecified():
		ip = m.detectIP()
	}
	return netip.AddrPortFrom(ip, cmp.Or(port, own.Port())), nil
}

// Addr returns the advertised gossip address. It is valid after Listen.
func (n *node) Addr() string { return n.advertise.String() }

// LinkAddr returns the advertised address for links, or "" if this node accepts none. It is valid
// after Listen.
func (n *node) LinkAddr() string {
	if !n.linkAdvertise.IsValid() {
		return ""
	}
	return n.linkAdvertise.String()
}

// Run joins and serves until ctx ends; then it says goodbye. If an older live node has this one's name or id, Run waits
// a while for that node to go, and fails if it stays.
func (m *Mesh) Run(ctx context.Context) error {
	var sockets sync.WaitGroup
	defer sockets.Wait()
	defer m.Close() // before the wait, because it ends the goroutines below
	if m.transport == nil {
		return fmt.Errorf("%w: not listening", ErrNotRunning)
	}
	m.arrival.ranAlone = m.cfg.Imposes() != nil
	sockets.Go(m.transport.readPackets)
	sockets.Go(func() {
		acceptAll(proxyheader.WatchPort(m.transport.listener, m.log, proxyheader.Gossip), m.transport.acceptStream)
	})
	if m.linkListener != nil {
		sockets.Go(func() { acceptAll(proxyheader.WatchPort(m.linkListener, m.log, proxyheader.Links), m.acceptLink) })
	}
	for {
		err := m.runMembership(ctx)
		rival, hasRival := errors.AsType[*rivalError](err)
		if !hasRival {
			return err
		}
		if err := m.standBy(ctx, rival); err != nil || ctx.Err() != nil {
			return err
		}
	}
}

// Close releases the sockets of a mesh that will not be run. Run does it by itself.
func (m *Mesh) Close() {
	m.closing.Do(func() {
		if m.transport != nil {
			m.transport.close()
		}
		if m.linkListener != nil {
			_ = m.linkListener.Close()
		}
		for _, l := range m.purposes.Range {
			_ = l.(*streamListener).Close()
		}
	})
}

// Members returns all members that were met since the start or are known to have left, this node among them.
func (m *Mesh) Members() []Member {
	list := append(make([]Member, 0, 1+m.table.count()), m.self())
	m.table.each(func(r *record) {
		if one, known := r.reported(); known {
			list = append(list, one)
		}
	})
	return list
}

// Member returns the member with the given id, if Members would list it.
func (m *Mesh) Member(id string) (_ Member, found bool) {
	if id == m.cfg.ID {
		return m.self(), true
	}
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	if r := m.table.byID[id]; r != nil {
		return r.reported()
	}
	return Member{}, false
}

func (m *Mesh) self() Member {
	self := Member{ID: m.cfg.ID, Name: m.cfg.Name, Addr: m.Addr(), LinkAddr: m.LinkAddr(), Status: Alive, Since: m.started, Self: true}
	self.Sidecar = m.cfg.Sidecar
	if ms := m.membership.Load(); ms != nil {
		self.Instance = ms.instance
	}
	return self
}

// Names returns the name of each other member by its id, also of those that only an earlier run of this node has met.
func (m *Mesh) Names() map[string]string {
	names := make(map[string]string, m.table.count())
	m.table.each(func(r *record) { names[r.id] = cmp.Or(r.shown.name, r.id) })
	return names
}

// Neighbours returns the ids of the members that this node keeps a link to: all live ones in a mesh of up to 31, and 11 in a larger one.
func (n *node) Neighbours() []string { return n.table.neighbourIDs(n.profile.fullMesh) }

// Alive reports whether a member is alive, or silent for so short a time that it counts as alive.
func (m *Mesh) Alive(id string) bool { return id == m.cfg.ID || m.table.isAlive(id) }

// membersChanged wakes the loops that report, dial and look for members. The table's lock is held.
func (m *Mesh) membersChanged() {
	sleep.Signal(m.changes)
	sleep.Signal(m.wakeLinker)
	sleep.Signal(m.wakeJoiner)
}

// notifyLoop calls Config.OnChange after members have changed, outside the table's lock. It also
// logs when this node loses or regains contact with all others.
func (m *Mesh) notifyLoop(ctx context.Context) {
	isolated := false
	for sleep.Until(ctx, m.changes) {
		m.cfg.OnChange()
		if m.table.isIsolated() != isolated {
			isolated = !isolated
			m.logIsolation(isolated)
		}
		m.throttle(ctx, notifyPace)
	}
}

// counters holds the live values of Stats, which explains them.
type counters struct {
	// These count bytes.
	packetIn, packetOut, streamIn, streamOut atomic.Uint64
	linkIn, linkOut                          atomic.Uint64

	// pushesIn counts the changes that members have pushed to this node, and badPushesIn the malformed
	// ones. Stats calls them hints.
	pushesIn, badPushesIn atomic.Uint64

	pushes, droppedPushes, droppedChunks          atomic.Uint64
	merges, badChunks, pulls, syncs, refusedCalls atomic.Uint64
	inSync                                        atomic.Bool
}

// Stats holds this node's gossip statistics, for status pages and metrics. Counters count from the start.
type Stats struct {
	// Members, Alive and Links do not count this node.
	Members, Alive, Links int

	// HealthScore is memberlist's estimate of this node's own trouble. 0 is healthy.
	HealthScore int

	// Serving is set while this node takes part in gossip.
	Serving bool

	// Isolated is set while no data arrives from any member, so that silent ones still count as
	// alive.
	Isolated bool

	PacketBytesIn, PacketBytesOut uint64 // UDP
	StreamBytesIn, StreamBytesOut uint64 // memberlist's TCP
	LinkBytesIn, LinkBytesOut     uint64

	// Hints and BadHints count the changes that members have pushed to this node, and the malformed
	// ones.
	Hints, BadHints uint64

	// Pushes and DroppedPushes count the changes that were queued on links, and those that did not
	// fit.
	Pushes, DroppedPushes uint64

	// DroppedChunks counts the pushed changes that were too large, or came faster than they could be
	// merged.
	DroppedChunks uint64

	// Merges and BadChunks count the calls of State.Merge, and those that failed.
	Merges, BadChunks uint64

	// Syncs and Pulls count the comparisons of states, and the requests for missing changes.
	Syncs, Pulls uint64

	// RefusedCalls counts the calls that were refused because too many ran at once.
	RefusedCalls uint64

	// InSync is set if this node lacked nothing of its peer's state after the last comparison.
	InSync bool

	MaxRoundTrip time.Duration
}

// Stats returns the current statistics.
func (m *Mesh) Stats() Stats {
	c := &m.stats
	s := Stats{
		Links: m.links.count(), Alive: m.table.countReachable(), Isolated: m.table.isIsolated(),
		PacketBytesIn: c.packetIn.Load(), PacketBytesOut: c.packetOut.Load(),
		StreamBytesIn: c.streamIn.Load(), StreamBytesOut: c.streamOut.Load(),
		LinkBytesIn: c.linkIn.Load(), LinkBytesOut: c.linkOut.Load(),
		Hints: c.pushesIn.Load(), BadHints: c.badPushesIn.Load(),
		Pushes: c.pushes.Load(), DroppedPushes: c.droppedPushes.Load(), DroppedChunks: c.droppedChunks.Load(),
		Merges: c.merges.Load(), BadChunks: c.badChunks.Load(), Syncs: c.syncs.Load(), Pulls: c.pulls.Load(),
		RefusedCalls: c.refusedCalls.Load(), InSync: c.inSync.Load(),
	}
	m.table.each(func(r *record) {
		if r.statusKnown() {
			s.Members++
		}
	})
	for _, l := range m.links.list() {
		s.MaxRoundTrip = max(s.MaxRoundTrip, time.Duration(l.rtt.Load()))
	}
	if ms := m.membership.Load(); ms != nil {
		s.Serving, s.HealthScore = true, ms.list.GetHealthScore()
	}
	return s
}
