package limits

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	// pace is the least time between two rounds of the loop, so that a busy channel does not report
	// each message.
	pace = time.Millisecond

	// pollPeriod is the time between two checks of the members, while some channel has a limit.
	pollPeriod = 200 * time.Millisecond
)

// Options configures a Manager.
type Options struct {
	// Self is the id of this node.
	Self string

	Mesh func() Mesh

	// Alone reports whether no other member is up. It is called with a channel locked.
	Alone func() bool

	// Holders returns the ids of the live nodes that may have a topic.
	Holders func(topic string) []string

	// Send passes updates to Manager.Receive on another node.
	Send func(ctx context.Context, to string, updates Updates) error
}

// Manager keeps the leases of a node's channels, and the ledgers of the topics that the node coordinates.
type Manager struct {
	o Options

	// began is the zero of the times in this node's reports.
	began time.Time

	transport transport
	wake      chan struct{}

	// changed is set by MeshChanged, so that the next round reads the members before pollPeriod is over.
	changed atomic.Bool

	// mu guards tasks and leases. It may be taken while a channel is locked.
	mu sync.Mutex

	// tasks holds the functions that the loop calls in its next round.
	tasks []func()

	leases map[Name]*Lease

	// mesh is the list of members as read at polledAt. Only the loop uses it and the fields below.
	mesh     Mesh
	polledAt time.Time

	ledgers map[Name]*ledger

	// stale lists the ledgers whose limits are divided again at the end of the round.
	stale []*ledger

	// local holds the updates from this node to itself, which the same round handles.
	local []update
}

// New returns a Manager. It grants nothing before Run, unless the node is alone.
func New(o Options) *Manager {
	m := &Manager{
		o: o, began: time.Now(), wake: make(chan struct{}, 1), leases: map[Name]*Lease{}, ledgers: map[Name]*ledger{},
	}
	m.transport = transport{manager: m, boxes: map[string]*outbox{}}
	return m
}

// Open returns a lease for a channel, which is locked. If m is nil, the lease always has the whole limit.
func (m *Manager) Open(name Name, c Channel, limit Limit) *Lease {
	l := &Lease{manager: m, name: name, channel: c, limit: limit.bounded()}
	if m == nil {
		l.makeStandalone(time.Now())
		return l
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leases[name] = l
	return l
}

// Receive takes the updates of another node. It does not block.
func (m *Manager) Receive(from string, updates Updates) error {
	for _, in := range updates {
		if err := in.check(); err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, in := range updates[:min(len(updates), max(maxUpdates-len(m.tasks), 0))] {
		in.from = from
		m.tasks = append(m.tasks, func() { m.read(in) })
	}
	sleep.Signal(m.wake)
	return nil
}

// MeshChanged says that members may have come or gone.
func (m *Manager) MeshChanged() {
	if m.hasLeases() {
		m.changed.Store(true)
		sleep.Signal(m.wake)
	}
}

func (m *Manager) hasLeases() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.leases) > 0
}

// enqueue makes the loop call a function.
func (m *Manager) enqueue(task func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tasks = append(m.tasks, task)
	sleep.Signal(m.wake)
}

// Run renews leases and answers other nodes until ctx is done. While no channel has a limit, it sleeps.
func (m *Manager) Run(ctx context.Context) {
	m.transport.ctx = ctx
	defer m.transport.senders.Wait()
	for {
		var poll <-chan time.Time
		if len(m.ledgers) > 0 || m.hasLeases() {
			poll = time.After(pollPeriod)
		}
		select {
		case <-ctx.Done():
			return
		case <-m.wake:
		case <-poll:
		}
		m.round()
		sleep.For(ctx, pace)
	}
}

// round does all that has become due, and what follows from it on this node.
func (m *Manager) round() {
	m.followMesh()
	m.mu.Lock()
	tasks := m.tasks
	m.tasks = nil
	m.mu.Unlock()
	for _, task := range tasks {
		task()
	}
	for len(m.local)+len(m.stale) > 0 {
		updates := m.local
		m.local = nil
		for _, in := range updates {
			m.read(in)
		}
		stale := m.stale
		m.stale = nil
		for _, l := range stale {
			l.stale = false
			if m.ledgers[l.name] == l && !l.plan(time.Now()) {
				m.discard(l)
			}
		}
	}
}

// followMesh reads the members if that is due. If they have changed, it discards the ledgers that have
// another coordinator now, and brings the other ledgers and all leases up to date.
func (m *Manager) followMesh() {
	now, signalled := time.Now(), m.changed.Swap(false)
	if !signalled && now.Sub(m.polledAt) < pollPeriod {
		return
	}
	before := m.mesh
	m.mesh, m.polledAt = m.o.Mesh(), now
	if slices.Equal(m.mesh.Live, before.Live) {
		return
	}
	for _, l := range m.ledgers {
		if m.isAlone() || m.mesh.coordinator(l.name.Topic, nil) != l.coordinator {
			m.discard(l)
		}
		m.replan(l)
	}
	m.mu.Lock()
	leases := slices.Collect(maps.Values(m.leases))
	m.mu.Unlock()
	for _, l := range leases {
		m.visit(l, nil)
	}
}

func (m *Manager) isAlone() bool { return len(m.mesh.Live) <= 1 }

// read passes a report to its ledger, and a grant or question to its lease. Without such a lease, it
// answers that this node holds nothing.
func (m *Manager) read(in update) {
	if in.Report != nil {
		m.record(in)
		return
	}
	m.mu.Lock()
	l := m.leases[in.Name]
	m.mu.Unlock()
	if l != nil {
		m.visit(l, &in)
		return
	}
	var nothing report
	if in.Grant != nil {
		nothing.Term, nothing.Seq = in.Grant.Term, in.Grant.Seq
	}
	m.transport.send(in.from, update{Name: in.Name, Report: &nothing})
}

// record enters a report in its ledger. A node keeps one for whoever asks, even if it does not rank first itself,
// because the asker may be unable to reach the one that does.
func (m *Manager) record(in update) {
	l, now := m.ledgers[in.Name], time.Now()
	if l == nil && (m.isAlone() || in.Report.isEmpty()) {
		return
	}
	if l == nil {
		l = newLedger(m, in.Name, now)
		m.ledgers[in.Name] = l
	}
	l.receive(in.from, *in.Report, now)
	m.replan(l)
}

// replan has a ledger's limits divided again at the end of the round.
func (m *Manager) replan(l *ledger) {
	if !l.stale {
		l.stale, m.stale = true, append(m.stale, l)
	}
}

func (m *Manager) discard(l *ledger) {
	l.timer.stop()
	delete(m.ledgers, l.name)
}

// visit locks a lease's channel, and brings the lease up to date. in may be nil.
func (m *Manager) visit(l *Lease, in *update) {
	l.channel.Visit(func(u Use) bool {
		now := time.Now()
		if in == nil {
			l.queued = false
		}
		if l.closed {
			m.remove(l, now)
			return false
		}
		before := l.allowance(u.InFlight, now)
		l.follow(u, in, now)
		after := l.allowance(u.InFlight, now)
		return after.Count > before.Count || after.Wait != before.Wait
	})
}

// remove forgets a lease that is closed, and tells the coordinator.
func (m *Manager) remove(l *Lease, now time.Time) {
	l.timer.stop()
	m.mu.Lock()
	current := m.leases[l.name] == l
	if current {
		delete(m.leases, l.name)
	}
	m.mu.Unlock()
	if current && !l.reported.isEmpty() {
		l.release(now)
		l.send(report{Term: l.term, Seq: l.seq}, l.coordinator, now)
	}
}
