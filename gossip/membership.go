package gossip

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// membership lasts from a join to a leave, with one memberlist and one instance number. A Run usually has one. A node that had
// to yield to a node with its name or id starts another one when that node is gone, and others see it as a new process.
type membership struct {
	// ctx and cancel end the membership's goroutines and links. ctx outlives the context of Run, so
	// that the goodbye can still be sent.
	ctx    context.Context
	cancel context.CancelFunc

	// fail makes the node say goodbye and leave, because it must yield to one with its name or id.
	fail context.CancelCauseFunc

	// instance is the random number by which others tell this process from earlier ones.
	instance uint64

	list *memberlist.Memberlist

	// group holds the goroutines that leave waits for.
	group group

	// leaving is set once the goodbye has begun. The loops then stop joining and dialling.
	leaving atomic.Bool

	// beatAt and beats are the time of the last beat and the number of beats. Only maintainLoop uses
	// them.
	beatAt time.Time
	beats  int
}

// meta returns what this node currently announces about itself.
func (n *node) meta(ms *membership) meta {
	return meta{
		id: n.cfg.ID, name: n.cfg.Name, instance: ms.instance, link: n.linkAdvertise, leaving: ms.leaving.Load(),
		protocol: n.protocol, mesh: n.identity.get(), sidecar: n.cfg.Sidecar,
	}
}

// group counts goroutines. Unlike with a WaitGroup, start and wait may be called at the same time.
type group struct {
	mu sync.Mutex

	// closed is set by wait, and makes start refuse. mu guards it.
	closed bool

	wg sync.WaitGroup
}

// start runs f in a new goroutine of the group. Once wait has been called, it returns false instead.
func (g *group) start(f func()) (started bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.wg.Go(f)
	return true
}

// startIn runs f in a new goroutine that holds one slot of the semaphore slots. It never blocks, and
// returns false without running f if no slot is free or the group is closed.
func (g *group) startIn(slots chan struct{}, f func()) bool {
	select {
	case slots <- struct{}{}:
	default:
		return false
	}
	started := g.start(func() {
		defer func() { <-slots }()
		f()
	})
	if !started {
		<-slots
	}
	return started
}

func (g *group) wait() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.wg.Wait()
}

// runMembership joins, serves until ctx ends or the membership fails, and leaves. It returns a *rivalError if it had to yield to a
// node with its name or id.
func (m *Mesh) runMembership(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	ms := &membership{fail: fail, instance: rand.Uint64()}
	ms.ctx, ms.cancel = context.WithCancel(context.WithoutCancel(ctx))
	defer ms.cancel()
	var err error
	if ms.list, err = memberlist.Create(m.listConfig(ms)); err != nil {
		return fmt.Errorf("start membership: %w", err)
	}
	// memberlist has just started its tickers, with the same period. Tickers do not drift, so its
	// probes and the pings of the links leave together, and wake an idle node once.
	beats := time.NewTicker(m.profile.beat)
	defer beats.Stop()
	m.serveStreams(ms, purposeVouch, m.sessions.vouch)
	m.serveStreams(ms, purposeLastWord, func(s *Stream) { m.hearLastWord(ms, s) })
	m.membership.Store(ms)
	for _, loop := range []func(context.Context){m.antiEntropyLoop, m.mergeLoop, m.forwardLoop, m.notifyLoop} {
		ms.group.start(func() { loop(ms.ctx) })
	}
	ms.group.start(func() { m.maintainLoop(ms, beats.C) })
	ms.group.start(func() { m.spreadLoop(ms) })
	ms.group.start(func() { m.identityLoop(ms) })
	ms.group.start(func() { m.joinLoop(ctx, ms) })
	<-ctx.Done()
	m.leave(ms)
	if rival, ok := errors.AsType[*rivalError](context.Cause(ctx)); ok {
		m.lastPeers = nil   // disables SayLastWord, because the state under this node's id may be the rival's
		m.table.unlistAll() // a later membership has a new memberlist, which reports all members again
		return rival
	}
	return nil
}

// listConfig returns the configuration of memberlist for one membership.
func (m *Mesh) listConfig(ms *membership) *memberlist.Config {
	d := delegate{mesh: m, membership: ms}
	c := memberlist.DefaultLANConfig()
	c.Name = m.meta(ms).peerName()
	c.Label = m.cfg.Cluster
	c.Transport = m.transport
	c.BindPort = int(m.advertise.Port())
	c.ProbeInterval, c.ProbeTimeout = m.profile.beat, m.profile.probeTimeout
	c.SuspicionMult, c.SuspicionMaxTimeoutMult = m.profile.suspicion, 2
	c.GossipInterval, c.GossipNodes = m.profile.beat, spreadTo
	c.PushPullInterval, c.TCPTimeout = m.profile.pushPull, m.profile.pushPullTimeout
	c.DisableTcpPingsForNode = d.delayLateProbe
	c.DeadNodeReclaimTime = 5 * time.Second
	c.EnableCompression = false // it costs 78 KB of garbage for a packet
	c.UDPBufferSize = 1400
	c.Keyring = m.keyring
	c.GossipVerifyIncoming = !m.cfg.KeyStep.admitsPlain()
	c.GossipVerifyOutgoing = !m.cfg.KeyStep.sendsPlain()
	c.Delegate, c.Events, c.Alive, c.Merge, c.Ping = d, d, d, d, d
	c.Logger = log.New(&logWriter{log: m.log, slow: m.delays.slow}, "", 0)
	return c
}

// delegate implements memberlist's callbacks. They run with memberlist's lock held or on the goroutine that also handles probes, so
// they never block, never call memberlist, and copy any data they keep.
type delegate struct {
	mesh       *Mesh
	membership *membership
}

var errForeign = errors.New("not a node of this mesh")

// NodeMeta returns the metadata for this node's alive messages.
func (d delegate) NodeMeta(int) []byte { return d.mesh.meta(d.membership).encode() }

// memberlist carries nothing but members: its broadcasts are few and small, and its push/pull is slow.

func (d delegate) NotifyMsg([]byte)                {}
func (d delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (d delegate) LocalState(bool) []byte          { return nil }
func (d delegate) MergeRemoteState([]byte, bool)   {}

// NotifyAlive rejects nodes with invalid metadata or of another mesh. memberlist calls it for every alive message.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	m, err := decodeMeta(n.Meta)
	if errors.Is(err, ErrOutdated) {
		d.mesh.warnOnce("failed to admit node", n.Name, nodeAddr(n).String(), err)
	}
	if err != nil || m.peerName() != n.Name {
		return errForeign
	}
	if !d.mesh.identity.get().admits(m.mesh) || !d.mesh.expects(m) {
		d.mesh.table.markLeft(m.id, m.instance) // it may have been a member here before its mesh id became final
		return errOtherMesh
	}
	return nil
}

// NotifyMerge vetoes a join with the nodes of another mesh, or of a mesh to which no seed has led this new node.
// memberlist calls it at both ends.
func (d delegate) NotifyMerge(nodes []*memberlist.Node) error {
	ours := d.mesh.identity.get()
	for _, n := range nodes {
		m, err := decodeMeta(n.Meta)
		switch {
		case err != nil || n.State != memberlist.StateAlive:
		case !ours.admits(m.mesh):
			d.mesh.logRefusedMesh(m, nodeAddr(n))
			return errOtherMesh
		case !d.mesh.expects(m):
			return errors.New(uninvited + m.mesh.String())
		}
	}
	return nil
}

func (d delegate) NotifyJoin(n *memberlist.Node)   { d.nodeListed(n) }
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.nodeListed(n) }

// nodeListed handles memberlist's report of a live node. It checks for a clash with this node's name, id or mesh id,
// records the member, and probes it if it was believed to be gone.
func (d delegate) nodeListed(n *memberlist.Node) {
	sleep.Signal(d.mesh.wakeSpreader)
	sleep.Signal(d.mesh.wakeLinker)
	m, err := decodeMeta(n.Meta)
	if err != nil || m.instance == d.membership.instance {
		return
	}
	addr := nodeAddr(n)
	if m.id == d.mesh.cfg.ID || m.name == d.mesh.cfg.Name {
		d.mesh.contactRival(d.membership, m.linkAddr(addr))
	}
	d.mesh.noteMeshOf(d.membership, m)
	if m.id != d.mesh.cfg.ID && d.mesh.table.markListed(m, addr) {
		d.membership.group.start(func() { d.mesh.verifyReturn(d.membership, m.id) })
	}
}

// NotifyLeave handles memberlist's report that a node is dead or has left. Without other evidence,
// the node is probed before that counts.
func (d delegate) NotifyLeave(n *memberlist.Node) {
	sleep.Signal(d.mesh.wakeSpreader)
	m, err := decodeMeta(n.Meta)
	if err != nil {
		return
	}
	if d.mesh.table.markUnlisted(n.Name, m) {
		d.mesh.verifyDeath(d.membership, m)
	}
}

// delayLateProbe slows memberlist's probing on an overloaded node, by sleeping in the callback before a TCP retry. Each
// late probe costs a dozen packets, and the interval cannot be changed at run time. This callback may block, because
// only the probing goroutine calls it, without a lock.
func (d delegate) delayLateProbe(string) (skipTCP bool) {
	if slack := d.mesh.delays.slack(); slack > 0 {
		sleep.For(d.membership.ctx, 2*slack)
	}
	return false
}

// AckPayload returns nil, to keep acks small.
func (d delegate) AckPayload() []byte { return nil }

// NotifyPingComplete records the answer to one of memberlist's probes.
func (d delegate) NotifyPingComplete(n *memberlist.Node, _ time.Duration, _ []byte) {
	d.mesh.table.markAnswered(n.Name)
}

func nodeAddr(n *memberlist.Node) netip.AddrPort {
	ip, _ := netip.AddrFromSlice(n.Addr)
	return netip.AddrPortFrom(ip.Unmap(), n.Port)
}
