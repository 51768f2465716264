package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/node/client/watch"
)

// DefaultTimeout is how long a node may take to answer a publish.
const DefaultTimeout = 5 * time.Second

// ErrNoNodes says that nothing was published because no node is known.
var ErrNoNodes = errors.New("no node is known")

// ErrFollowing says that Follow was called before.
var ErrFollowing = errors.New("already following")

// Producer publishes to one of several nodes, and to the next one when that fails. It has the methods of nsq.Producer.
type Producer struct {
	*producer
	ctx context.Context

	// onDuplicate is nil without WithDuplicateHandler. It is a pointer, so that Producer stays comparable.
	onDuplicate *func(Duplicate)
}

// producer is the state shared by a Producer and its copies from WithContext.
type producer struct {
	logs
	config nsq.Config

	// publishes pools *publish values. It is not global, because their channels must not move between
	// the bubbles of testing/synctest.
	publishes sync.Pool

	// current is the pipe for new publishes; see failover.go. If it is nil, the next publish chooses
	// a node.
	current atomic.Pointer[pipe]

	// roundRobin is set by UseAllNodes.
	roundRobin atomic.Bool

	// unordered counts the asynchronous publishes under UseAllNodes. No connection keeps those in
	// order, so Cancel waits for them.
	unordered barrier

	// id is a random number, never 0, that names the producer in EPOCH.
	id uint64

	// epoch rises each time the producer leaves a connection whose node may still execute its
	// commands; see failover.go.
	epoch atomic.Uint64

	// repeated counts the messages that were sent again although a node may have stored them.
	repeated atomic.Int64

	// timeouts counts the times that a node has not answered. It serves as a logical clock, which
	// tells whether a node has timed out since a publish began.
	timeouts atomic.Int64

	// life ends with Stop, which calls stop.
	life context.Context
	stop context.CancelFunc

	// nodesKnown is closed once there are nodes, or a lookup has said that there is none.
	nodesKnown chan struct{}

	// running counts the goroutines that dial, read, write or report failures. Stop waits for them.
	running sync.WaitGroup

	// mu guards the fields below.
	mu sync.Mutex

	// timeout, dialer and sourceTopic hold the values of SetTimeout, SetDialer and SetSourceTopic.
	timeout     time.Duration
	dialer      Dialer
	sourceTopic string

	// zone and region are the client's own location, by which nodes are ranked.
	zone, region string

	// fixed is set if NewProducer was given addresses. Lookups then add nodes, but never remove one.
	fixed bool

	// following is set once Follow has succeeded.
	following bool

	nodes []*node
}

// NewProducer returns a producer for the nsqd at a TCP address, or for several, separated by commas: the first one that
// works gets all messages. Without an address, call Follow to discover nodes. It connects when it has something to publish.
func NewProducer(addresses string, config *nsq.Config) (*Producer, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	p := &producer{config: *config, id: max(rand.Uint64(), 1), timeout: DefaultTimeout, nodesKnown: make(chan struct{})}
	p.life, p.stop = context.WithCancel(context.Background())
	p.publishes.New = func() any { return &publish{pool: &p.publishes, result: make(chan error, 1)} }
	p.logs.start(config)
	for address := range strings.SplitSeq(addresses, ",") {
		if address = strings.TrimSpace(address); address != "" {
			p.nodes = append(p.nodes, &node{producer: p, address: address})
		}
	}
	if p.nodes != nil {
		p.fixed = true
		close(p.nodesKnown)
	}
	return &Producer{producer: p, ctx: context.Background()}, nil
}

// Follow watches lookups for the nodes that accept publishes. Nodes in the client's own zone are preferred, then
// those in its region.
func (p *Producer) Follow(m Mesh) error {
	w, err := newWatcher(m, "", &p.config, p.log(), p.onReport)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.isStopped():
		return nsq.ErrStopped
	case p.following:
		return ErrFollowing
	}
	p.following = true
	p.zone, p.region = m.Zone, m.Region
	context.AfterFunc(p.life, w.Start())
	return nil
}

// String returns the addresses of the nodes, separated by commas.
func (p *Producer) String() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var addresses []string
	for _, n := range p.nodes {
		addresses = append(addresses, n.address)
	}
	return strings.Join(addresses, ",")
}

// SetDialer sets the function that opens connections to nodes, for example through a proxy. It replaces Config.LocalAddr.
func (p *Producer) SetDialer(d Dialer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dialer = d
}

// SetTimeout sets how long a node may take to accept a connection, or to answer a publish, before the next one is tried. Call it before
// the first publish.
func (p *Producer) SetTimeout(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.timeout = d
}

// SetSourceTopic tells nodes that the producer publishes messages which it has taken from a topic. If that is a dead-letter topic, dedupe
// does not take them for duplicates of their originals. Call it before the first publish.
func (p *Producer) SetSourceTopic(topic string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sourceTopic = topic
}

// UseAllNodes makes every publish go to another node in turn, instead of all to one as long as that works.
// Asynchronous publishes then lose their order, so under the setting replace an older one can replace a newer one.
func (p *Producer) UseAllNodes() { p.roundRobin.Store(true) }

// WithContext returns a Producer that shares p's connections and whose publishes use ctx. When ctx is done, synchronous calls return
// at once, and asynchronous publishes are neither started nor retried on another node.
func (p *Producer) WithContext(ctx context.Context) *Producer {
	return &Producer{p.producer, ctx, p.onDuplicate}
}

// Repeated returns how many messages were sent to another node, or again, because one did not answer. They may be duplicates.
func (p *Producer) Repeated() int64 { return p.repeated.Load() }

// Publish sends a message and waits until a node has it.
func (p *Producer) Publish(topic string, body []byte) error {
	return p.sendAndWait(p.new(pub, topic, 0, body))
}

// MultiPublish sends several messages, all to one node, and waits until that has them.
func (p *Producer) MultiPublish(topic string, bodies [][]byte) error {
	return p.sendAndWait(p.new(mpub, topic, 0, nil, bodies...))
}

// DeferredPublish sends a message that is delivered after a delay at the earliest, and waits until a node has it.
func (p *Producer) DeferredPublish(topic string, delay time.Duration, body []byte) error {
	return p.sendAndWait(p.new(dpub, topic, delay, body))
}

// PublishAsync sends a message without waiting for the answer, which goes to done unless that is nil. The body must not change
// before. An error that is returned does not go to done.
func (p *Producer) PublishAsync(topic string, body []byte, done chan *nsq.ProducerTransaction, args ...any) error {
	return p.sendAsync(p.new(pub, topic, 0, body), done, args)
}

// MultiPublishAsync is MultiPublish without waiting, as PublishAsync is.
func (p *Producer) MultiPublishAsync(topic string, bodies [][]byte, done chan *nsq.ProducerTransaction, args ...any) error {
	return p.sendAsync(p.new(mpub, topic, 0, nil, bodies...), done, args)
}

// DeferredPublishAsync is DeferredPublish without waiting, as PublishAsync is.
func (p *Producer) DeferredPublishAsync(topic string, delay time.Duration, body []byte, done chan *nsq.ProducerTransaction, args ...any) error {
	return p.sendAsync(p.new(dpub, topic, delay, body), done, args)
}

// Ping connects to a node if there is no connection, and returns why that fails.
func (p *Producer) Ping() error {
	x, err := p.open(p.ctx, p.timeouts.Load())
	if err == nil {
		x.ping()
	}
	return err
}

// Stop ends the producer when all publishes under way are answered, at the latest after the timeout.
func (p *Producer) Stop() {
	p.mu.Lock()
	if p.isStopped() {
		p.mu.Unlock()
		return
	}
	p.stop()
	nodes := slices.Clone(p.nodes)
	p.mu.Unlock()
	for _, n := range nodes {
		n.close()
	}
	p.running.Wait()
}

func (p *producer) isStopped() bool { return p.life.Err() != nil }

// new returns a publish from the pool. It notes the count of timeouts, so that it can skip nodes that time out later.
func (p *Producer) new(c command, topic string, delay time.Duration, body []byte, bodies ...[]byte) *publish {
	m := p.publishes.Get().(*publish)
	m.ctx, m.command, m.topic, m.delay, m.body, m.bodies = p.ctx, c, topic, delay, body, bodies
	m.timeoutsAtStart = p.timeouts.Load()
	if p.onDuplicate != nil {
		m.onDuplicate = *p.onDuplicate
	}
	return m
}

// sendAndWait starts a publish and waits for the result.
func (p *producer) sendAndWait(m *publish) error {
	m.copyBodies()
	if err := p.begin(m); err != nil {
		m.free()
		return err
	}
	return m.wait(m.ctx)
}

// wait returns the result of a publish that has begun. The caller must not use m afterwards.
func (m *publish) wait(ctx context.Context) error {
	if ctx.Done() == nil {
		err := <-m.result
		m.free()
		return err
	}
	select {
	case err := <-m.result:
		m.free()
		return err
	case <-ctx.Done():
		return m.unconfirmedError(ctx.Err())
	}
}

func (p *producer) sendAsync(m *publish, done chan *nsq.ProducerTransaction, args []any) error {
	m.async, m.done, m.args = true, done, args
	if p.roundRobin.Load() {
		m.group = p.unordered.enter()
	}
	err := p.begin(m)
	if err != nil {
		m.free()
	}
	return err
}

// begin validates a publish and queues it for a node. After an error it is not queued.
func (p *producer) begin(m *publish) error {
	if err := m.check(); err != nil {
		return err
	}
	if err := m.ctx.Err(); err != nil {
		return err
	}
	for {
		x, err := p.pipeFor(m)
		if err != nil {
			return err
		}
		err = x.add(m)
		if !errors.Is(err, errClosed) {
			return err
		}
		select {
		case <-x.failedOver:
			p.current.CompareAndSwap(x, nil) // open may have made x current after the failover had cleared p.current
		case <-m.ctx.Done():
			return m.ctx.Err()
		}
	}
}

// pipeFor returns the connection for a new publish: the current one, which is opened if necessary, or with UseAllNodes
// that of the next node.
func (p *producer) pipeFor(m *publish) (*pipe, error) {
	for {
		if x := p.current.Load(); x != nil {
			return x, nil
		}
		x, err := p.open(m.ctx, m.timeoutsAtStart)
		if err != nil || p.roundRobin.Load() {
			return x, err
		}
		// Use p.current rather than x, because another caller may have set it first.
	}
}

// open returns a connection to the best node that can be reached. It skips nodes that have timed out since p.timeouts had
// the value timeoutsAtStart, so a node that hangs costs each caller only one timeout.
func (p *producer) open(ctx context.Context, timeoutsAtStart int64) (*pipe, error) {
	if err := p.waitForNodes(ctx); err != nil {
		return nil, err
	}
	nodes, roundRobin := p.order()
	var last error
	for _, n := range nodes {
		x, err := n.open(ctx, timeoutsAtStart)
		if err == nil {
			if !roundRobin {
				p.current.CompareAndSwap(nil, x)
			}
			return x, nil
		}
		if p.isStopped() {
			return nil, nsq.ErrStopped
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		last = err
	}
	switch len(nodes) {
	case 0:
		return nil, ErrNoNodes
	case 1:
		return nil, last
	}
	return nil, fmt.Errorf("connect to any of %d nodes: %w", len(nodes), last)
}

// waitForNodes waits until the list of nodes is known, at most for the timeout.
func (p *producer) waitForNodes(ctx context.Context) error {
	select {
	case <-p.life.Done():
		return nsq.ErrStopped
	case <-p.nodesKnown:
		return nil
	default:
	}
	p.mu.Lock()
	timeout := p.timeout
	p.mu.Unlock()
	select {
	case <-p.life.Done():
		return nsq.ErrStopped
	case <-p.nodesKnown:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(timeout):
		return ErrNoNodes
	}
}

// order returns the nodes in the order to try them: the nearest first, and failed nodes at the end.
func (p *producer) order() (list []*node, roundRobin bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	roundRobin = p.roundRobin.Load()
	if roundRobin && len(p.nodes) > 1 {
		p.nodes = append(p.nodes[1:], p.nodes[0])
	}
	list = slices.Clone(p.nodes)
	slices.SortStableFunc(list, func(a, b *node) int {
		if down := a.down.Load(); down != b.down.Load() {
			return map[bool]int{true: 1, false: -1}[down]
		}
		return cmp.Compare(a.distance, b.distance)
	})
	return list, roundRobin
}

// onReport updates the list of nodes from a lookup's report.
func (p *producer) onReport(r *watch.Report) {
	if r.Publishers == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isStopped() {
		return
	}
	first := len(p.nodes) == 0
	listed := map[string]bool{}
	for i := range r.Publishers {
		one := &r.Publishers[i]
		address := one.Address()
		if !listed[address] && !slices.ContainsFunc(p.nodes, func(n *node) bool { return n.address == address }) {
			p.nodes = append(p.nodes, &node{producer: p, address: address, distance: p.distance(one)})
		}
		listed[address] = true
	}
	if !r.Stock && !p.fixed { // a stock lookup may not know all nodes, and addresses given to NewProducer must stay
		p.nodes = slices.DeleteFunc(p.nodes, func(n *node) bool {
			if !listed[n.address] {
				go n.close()
			}
			return !listed[n.address]
		})
	}
	if first { // so that clients do not all begin with the same node
		rand.Shuffle(len(p.nodes), func(i, j int) { p.nodes[i], p.nodes[j] = p.nodes[j], p.nodes[i] })
	}
	select {
	case <-p.nodesKnown:
	default:
		close(p.nodesKnown)
	}
}

// distance ranks a node: 0 in the client's zone, 1 in its region, 2 elsewhere.
func (p *producer) distance(to *watch.Node) int {
	switch {
	case p.zone != "" && p.zone == to.Zone && p.region == to.Region:
		return 0
	case p.region != "" && p.region == to.Region:
		return 1
	}
	return 2
}

// confirm reports success to the callers of publishes. It allocates the results of asynchronous ones in blocks.
func (p *producer) confirm(list []*publish) {
	var block []nsq.ProducerTransaction
	for i, m := range list {
		switch {
		case !m.async:
			m.result <- nil
			continue
		case m.done != nil:
			if len(block) == 0 {
				block = make([]nsq.ProducerTransaction, min(len(list)-i, 32))
			}
			block[0].Args = m.args
			m.done <- &block[0]
			block = block[1:]
		}
		m.free()
	}
}

// fail ends publishes with an error. It uses a goroutine, because the program that must receive the results may itself
// be blocked in a publish.
func (p *producer) fail(list []*publish, err error) {
	if len(list) == 0 {
		return
	}
	for _, m := range list {
		if m.stopSeries != nil {
			m.stopSeries() // at once, because the failover is about to resend the others
		}
	}
	p.running.Go(func() {
		for _, m := range list {
			m.fail(err)
		}
	})
}

// fail ends a publish with an error. It may block until the program takes the result.
func (m *publish) fail(err error) {
	if m.unconfirmed {
		err = m.unconfirmedError(err)
	}
	if !m.async {
		m.result <- err
		return
	}
	if m.done != nil {
		m.done <- &nsq.ProducerTransaction{Error: err, Args: m.args}
	}
	m.free()
}
