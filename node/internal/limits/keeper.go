package limits

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	pace       = time.Millisecond       // between two rounds of the loop, so that a busy channel does not report each message
	pollPeriod = 200 * time.Millisecond // between two looks at the members, while some channel has a limit
)

// Options configures a Keeper.
type Options struct {
	Self    string
	Mesh    func() Mesh
	Alone   func() bool                 // no other member is up; it is called with a channel locked
	Holders func(topic string) []string // the live nodes that may have a topic

	// Send passes updates to Keeper.Receive on another node.
	Send func(ctx context.Context, to string, updates Updates) error
}

// Keeper keeps the leases of a node's channels, and the ledgers of the topics that the node coordinates.
type Keeper struct {
	o         Options
	began     time.Time
	transport transport
	wake      chan struct{}
	changed   atomic.Bool // see MeshChanged

	mu     sync.Mutex // guards the next two; below the locks of channels
	tasks  []func()
	leases map[Name]*Lease

	// Only the loop uses these.
	mesh     Mesh
	polledAt time.Time
	ledgers  map[Name]*ledger
	stale    []*ledger // to be planned at the end of the round
	local    []update  // from this node to itself
}

// New returns a Keeper. It grants nothing before Run, unless the node is alone.
func New(o Options) *Keeper {
	k := &Keeper{
		o: o, began: time.Now(), wake: make(chan struct{}, 1), leases: map[Name]*Lease{}, ledgers: map[Name]*ledger{},
	}
	k.transport = transport{keeper: k, boxes: map[string]*outbox{}}
	return k
}

// Open returns a lease for a channel, which is locked. If k is nil, the lease always has the whole limit.
func (k *Keeper) Open(name Name, c Channel, limit Limit) *Lease {
	l := &Lease{keeper: k, name: name, channel: c, limit: limit.bounded()}
	if k == nil {
		l.fix(time.Now())
		return l
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.leases[name] = l
	return l
}

// Receive takes the updates of another node. It does not block.
func (k *Keeper) Receive(from string, updates Updates) error {
	for _, in := range updates {
		if err := in.check(); err != nil {
			return err
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, in := range updates[:min(len(updates), max(maxUpdates-len(k.tasks), 0))] {
		in.from = from
		k.tasks = append(k.tasks, func() { k.read(in) })
	}
	sleep.Signal(k.wake)
	return nil
}

// MeshChanged says that members may have come or gone.
func (k *Keeper) MeshChanged() {
	if k.hasLeases() {
		k.changed.Store(true)
		sleep.Signal(k.wake)
	}
}

func (k *Keeper) hasLeases() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.leases) > 0
}

// enqueue makes the loop call a function.
func (k *Keeper) enqueue(task func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tasks = append(k.tasks, task)
	sleep.Signal(k.wake)
}

// Run renews leases and answers other nodes until ctx is done. While no channel has a limit, it sleeps.
func (k *Keeper) Run(ctx context.Context) {
	k.transport.ctx = ctx
	defer k.transport.senders.Wait()
	for {
		var poll <-chan time.Time
		if len(k.ledgers) > 0 || k.hasLeases() {
			poll = time.After(pollPeriod)
		}
		select {
		case <-ctx.Done():
			return
		case <-k.wake:
		case <-poll:
		}
		k.round()
		sleep.For(ctx, pace)
	}
}

// round does all that has become due, and what follows from it on this node.
func (k *Keeper) round() {
	k.followMesh()
	k.mu.Lock()
	tasks := k.tasks
	k.tasks = nil
	k.mu.Unlock()
	for _, task := range tasks {
		task()
	}
	for len(k.local)+len(k.stale) > 0 {
		updates := k.local
		k.local = nil
		for _, in := range updates {
			k.read(in)
		}
		stale := k.stale
		k.stale = nil
		for _, l := range stale {
			l.stale = false
			if k.ledgers[l.name] == l && !l.plan(time.Now()) {
				k.discard(l)
			}
		}
	}
}

// followMesh looks at the members, and at all leases and ledgers if those have changed.
func (k *Keeper) followMesh() {
	now, signalled := time.Now(), k.changed.Swap(false)
	if !signalled && now.Sub(k.polledAt) < pollPeriod {
		return
	}
	before := k.mesh
	k.mesh, k.polledAt = k.o.Mesh(), now
	if slices.Equal(k.mesh.Live, before.Live) {
		return
	}
	for _, l := range k.ledgers {
		if k.isAlone() || k.mesh.coordinator(l.name.Topic, nil) != l.coordinator {
			k.discard(l)
		}
		k.replan(l)
	}
	k.mu.Lock()
	leases := slices.Collect(maps.Values(k.leases))
	k.mu.Unlock()
	for _, l := range leases {
		k.visit(l, nil)
	}
}

func (k *Keeper) isAlone() bool { return len(k.mesh.Live) <= 1 }

// read handles an update.
func (k *Keeper) read(in update) {
	if in.Report != nil {
		k.record(in)
		return
	}
	k.mu.Lock()
	l := k.leases[in.Name]
	k.mu.Unlock()
	if l != nil {
		k.visit(l, &in)
		return
	}
	var nothing report
	if in.Grant != nil {
		nothing.Term, nothing.Seq = in.Grant.Term, in.Grant.Seq
	}
	k.transport.send(in.from, update{Name: in.Name, Report: &nothing})
}

// record enters a report in its ledger. A node keeps one for whoever asks, even if it does not rank first itself,
// because the asker may be unable to reach the one that does.
func (k *Keeper) record(in update) {
	l, now := k.ledgers[in.Name], time.Now()
	if l == nil && (k.isAlone() || in.Report.isEmpty()) {
		return
	}
	if l == nil {
		l = newLedger(k, in.Name, now)
		k.ledgers[in.Name] = l
	}
	l.receive(in.from, *in.Report, now)
	k.replan(l)
}

func (k *Keeper) replan(l *ledger) {
	if !l.stale {
		l.stale, k.stale = true, append(k.stale, l)
	}
}

func (k *Keeper) discard(l *ledger) {
	l.alarm.stop()
	delete(k.ledgers, l.name)
}

// visit locks a lease's channel, and brings the lease up to date. in may be nil.
func (k *Keeper) visit(l *Lease, in *update) {
	l.channel.Visit(func(u Use) bool {
		now := time.Now()
		if in == nil {
			l.queued = false
		}
		if l.closed {
			k.remove(l, now)
			return false
		}
		before := l.allowance(u.InFlight, now)
		l.follow(u, in, now)
		after := l.allowance(u.InFlight, now)
		return after.Count > before.Count || after.Wait != before.Wait
	})
}

// remove forgets a lease that is closed, and tells the coordinator.
func (k *Keeper) remove(l *Lease, now time.Time) {
	l.alarm.stop()
	k.mu.Lock()
	current := k.leases[l.name] == l
	if current {
		delete(k.leases, l.name)
	}
	k.mu.Unlock()
	if current && !l.reported.isEmpty() {
		l.release(now)
		l.send(report{Term: l.term, Seq: l.seq}, l.coordinator, now)
	}
}
