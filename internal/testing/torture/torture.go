package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	topics       = 2
	channels     = 2        // of each topic, without the spare one
	spareChannel = channels // the operator empties, deletes and replays it
	producers    = 12
	// consumersOfAKind is how many library consumers each channel has, and also how many raw ones that misbehave.
	consumersOfAKind = 2
	messageTimeout   = 2 * time.Second
)

func topicName(i int) string   { return fmt.Sprint("torture", i) }
func channelName(i int) string { return fmt.Sprint("channel", i) }

// torture is one run.
type torture struct {
	jobs     longJobs
	cfg      *config
	ledger   *ledger
	catalog  catalog
	net      *namespaces // nil without namespaces
	calm     atomic.Bool
	overload atomic.Int32 // active faults that make producers publish at full speed
	locks    sync.Map     // see alone

	mu    sync.Mutex
	nodes []*node
	// created holds every node of newNode, also those that failed to start or were replaced. Their disks stay mounted until the end,
	// because other nodes may have them in their mount namespaces.
	created []*node
	errors  map[string]int // failed calls, counted by node and error text
	broken  []error        // forbidden behaviour of nodes
}

// run builds a mesh, puts it under load, injects faults, heals it, drains it, and checks the result.
func run(ctx context.Context, cfg config) (*verdict, error) {
	t := &torture{cfg: &cfg, errors: map[string]int{}}
	remove, err := t.folder()
	if err != nil {
		return nil, err
	}
	cfg.logf("seed %d, %d nodes, %s, data in %s", cfg.seed, cfg.nodes, cfg.setting, cfg.dir)
	defer t.end()
	if err := t.build(ctx); err != nil {
		return nil, err
	}
	t.ledger = newLedger(cfg.nodes, settings[cfg.setting])

	var consumers sync.WaitGroup
	defer consumers.Wait()
	consuming, stopConsuming := context.WithCancel(ctx)
	defer stopConsuming()
	t.consume(consuming, &consumers)
	producing, stopProducing := context.WithCancel(ctx)
	defer stopProducing()
	var load sync.WaitGroup
	for range producers {
		p := &producer{run: t, conns: map[int]*wire{}}
		load.Go(func() { p.produce(producing) })
	}
	var b *bulk
	if cfg.bulk {
		b = t.newBulk()
		t.work(&consumers, func() error { return b.consume(consuming) })
		for range bulkPublishers {
			t.work(&load, func() error { return b.publish(producing) })
		}
	}
	stopIntending := t.startCatalogClients(ctx)
	t.strike(ctx, rand.New(rand.NewPCG(cfg.seed, 2))) // only the plan is seeded: the rest depends mostly on the machine's timing
	v := &verdict{run: t, healed: t.ledger.now()}
	stopIntending()
	if slices.Contains(cfg.faults, "operator") {
		t.resumeAll(ctx)
	}
	v.equal, v.difference = t.awaitEqual(ctx, cfg.equal)
	v.agreedAfter = t.ledger.now() - v.healed
	until(ctx, cfg.equal, 50*time.Millisecond, func() bool { return t.ledger.acknowledgedAfter(v.healed) })
	sleep.For(ctx, time.Second)
	v.ended = t.ledger.now()
	stopProducing()
	load.Wait()
	if settings[cfg.setting].raft {
		t.readEverywhere(ctx)
	}
	cfg.logf("drain")
	v.left = t.drain(ctx)
	stopConsuming()
	consumers.Wait()
	t.ledger.close()
	t.checkHistory(ctx)
	t.stopAll()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	v.check()
	if cfg.bulk {
		b.check(v)
	}
	if v.good() {
		remove()
	}
	return v, nil
}

// work runs a part of the load in the background. An error from it fails the run.
func (t *torture) work(all *sync.WaitGroup, do func() error) {
	all.Go(func() {
		if err := do(); err != nil {
			t.fail(err)
		}
	})
}

// folder creates the directory of the run, and returns a function that removes it if it is temporary.
func (t *torture) folder() (remove func(), err error) {
	if t.cfg.dir != "" {
		return func() {}, os.MkdirAll(t.cfg.dir, 0o700)
	}
	t.cfg.dir, err = os.MkdirTemp("", "torture")
	return func() { _ = os.RemoveAll(t.cfg.dir) }, err
}

var errDisagree = errors.New("the nodes still disagree before the first fault")

// build starts the nodes and creates all topics and channels on each.
func (t *torture) build(ctx context.Context) error {
	if prefix := os.Getenv(hubVariable); prefix != "" { // otherwise nodes are on loopback
		t.net = &namespaces{prefix: prefix}
	}
	if err := t.makeKey(); err != nil {
		return err
	}
	for range t.cfg.nodes {
		if _, err := t.add(); err != nil {
			return err
		}
	}
	equal, differ := t.awaitEqual(ctx, patience)
	if !equal {
		return fmt.Errorf("%w: %s", errDisagree, differ)
	}
	return errors.Join(t.awaitCatalogGroup(ctx), t.setPolicy())
}

// add starts one more node and creates all topics and channels on it.
func (t *torture) add() (_ *node, err error) {
	index := len(t.members())
	n, err := t.newNode(index, fmt.Sprint("node", index))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			n.killIfRunning() // the next node gets its address and directory
			n.unmount()
		}
	}()
	if t.onlyUpgrades() {
		n.other = t.cfg.other
	}
	if err := errors.Join(n.writeMeshID(ourMesh), n.launch()); err != nil {
		return nil, err
	}
	for topic := range topics {
		for channel := range channels + 1 {
			if err := n.create(topicName(topic), channelName(channel)); err != nil {
				return nil, err
			}
		}
	}
	if t.cfg.bulk {
		if err := n.create(bulkTopic, bulkChannel); err != nil {
			return nil, err
		}
	}
	t.mu.Lock()
	t.nodes = append(t.nodes, n)
	t.mu.Unlock()
	return n, nil
}

// setPolicy sets the policy of all topics through every node, because a call waits only for the node that receives it.
func (t *torture) setPolicy() error {
	policy := settings[t.cfg.setting].policy
	if policy == nil {
		return nil
	}
	body, err := json.Marshal(policy)
	for _, n := range t.members() {
		failed := n.post("/policy/set?pattern=torture*", body)
		for tries := 1; isTimeout(failed) && tries < mostTries; tries++ { // a busy machine may need longer than one call to open the journals
			failed = n.post("/policy/set?pattern=torture*", body)
		}
		err = errors.Join(err, failed)
	}
	return err
}

func (t *torture) members() []*node {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clip(t.nodes)
}

func (t *torture) anyNode() *node {
	nodes := t.members()
	return nodes[rand.IntN(len(nodes))]
}

func (t *torture) lookups() (all []string) {
	for _, n := range t.members() {
		all = append(all, n.where().lookup)
	}
	return all
}

// onlyNode returns the only node that the consumers of a channel know, or nil if they know all. Messages on the others must be relayed.
func (t *torture) onlyNode(topic, channel int) *node {
	if channel%2 == 0 && !settings[t.cfg.setting].relayed {
		return nil
	}
	return t.members()[(topic+channel+1)%t.cfg.nodes]
}

// nodeAt returns the index of the node with a TCP address, or -1.
func (t *torture) nodeAt(tcp string) int {
	return slices.IndexFunc(t.members(), func(n *node) bool { return n.where().tcp == tcp })
}

// consume starts half of the consumers with a library, which is go-nsq and node/client in turn, and half without.
func (t *torture) consume(ctx context.Context, all *sync.WaitGroup) {
	for topic := range topics {
		for channel := range channels {
			for i := range consumersOfAKind {
				t.work(all, func() error { return t.libraryConsumer(ctx, i%2 == 0, topic, channel) })
				all.Go(func() { t.rawConsumer(ctx, topic, channel) })
			}
		}
		t.work(all, func() error { return t.libraryConsumer(ctx, topic%2 == 0, topic, spareChannel) })
	}
}

// noteError counts a failed call. That alone does not fail the run.
func (t *torture) noteError(at *node, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	what := err.Error()
	var number syscall.Errno
	switch {
	case errors.As(err, &number):
		what = number.Error()
	case isTimeout(err) || errors.Is(err, os.ErrDeadlineExceeded):
		what = "no answer in time"
	}
	t.errors[fmt.Sprintf("%v: %.120s", at, what)]++
}

// fail records behaviour that no injected fault excuses. It fails the run.
func (t *torture) fail(err error) {
	t.cfg.logf("BROKEN: %v", err)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.broken = append(t.broken, err)
}

func (t *torture) stopAll() {
	for _, n := range t.members() {
		n.fault.Lock()
		if n.running() {
			if err := n.stop(); err != nil {
				t.fail(err)
			}
		}
		n.fault.Unlock()
	}
}

// end kills the remaining nodes and unmounts their disks, however the run ended.
func (t *torture) end() {
	for _, n := range t.created {
		n.killIfRunning()
	}
	for _, n := range t.created {
		n.unmount()
	}
}
