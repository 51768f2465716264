package diskspace

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
)

// recentRefusal is how long the size of a refused write counts for the node's health, and as a shortage.
const recentRefusal = 10 * time.Second

// rule returns why a disk at some level refuses a topic, or nil.
type rule func(l level, use *measurement, topic string) error

func ruleOfLocalJournals(l level, use *measurement, topic string) error {
	return use.admit(topic, l.localRefusedFrom(use))
}

func ruleOfReplicas(l level, use *measurement, topic string) error {
	return use.admit(topic, l.refusedFrom(use))
}

func ruleOfDiskQueues(l level, use *measurement, topic string) error {
	if use.isHarmless(topic, l.reserve) {
		return nil
	}
	return use.admit(topic, l.refusedFrom(use))
}

// refusedPublish is a publish that the reserve has refused.
type refusedPublish struct {
	by    rule
	bytes int64
	at    time.Time
}

// refusedTopics holds the last refused publish of each topic, until a publish is admitted, or would be.
type refusedTopics struct {
	// newest is the last of all topics, or nil.
	newest atomic.Pointer[refusedPublish]

	mu   sync.Mutex
	last map[string]*refusedPublish
}

// recentBytes returns the size of a refused publish while that is recent, and then 0, because the batch may be too large
// even for an empty disk. p may be nil.
func (p *refusedPublish) recentBytes() int64 {
	if p == nil || time.Since(p.at) >= recentRefusal {
		return 0
	}
	return p.bytes
}

// forRetry returns a level less the batch that was refused last. Journals must make room for its retry, although the
// disk may have its reserve without it.
func (m *Manager) forRetry(l level) level { return l.less(m.refused.newest.Load().recentBytes()) }

// admit returns journal.ErrFull if a rule keeps a topic from growing by some bytes. An estimate may admit them, but only
// a new measurement refuses them. So no other publish waits for the disk's answer.
func (m *Manager) admit(by rule, topic string, bytes int64) (err error) {
	if l := m.estimate().less(bytes); !l.hasRoom() && by(l, m.usage.latest(), topic) != nil {
		err = by(m.measure().less(bytes), m.usage.recent(), topic)
	}
	switch {
	case bytes == 0: // a forecast
	case err != nil:
		m.refused.add(topic, &refusedPublish{by, bytes, time.Now()})
	case m.refused.newest.Load().recentBytes() > 0: // a smaller batch may fit
		m.refused.remove(topic)
	}
	return err
}

func (r *refusedTopics) add(topic string, p *refusedPublish) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last[topic] = p
	r.newest.Store(p)
}

func (r *refusedTopics) remove(topic string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.last, topic)
}

// Health returns journal.ErrFull while the reserve refuses publishes: all durable ones, or those to a topic that it has
// refused before. So health returns without a publish, which a load balancer may no longer send. It does not wait for
// a slow disk.
func (m *Manager) Health() error {
	l := m.estimate()
	if l.free <= l.bottom() {
		return journal.ErrFull
	}
	for _, err := range m.stillRefused(l) {
		return err
	}
	return nil
}

// stillRefused returns the topics that a disk at this level would refuse again, and forgets the others.
func (m *Manager) stillRefused(l level) map[string]error {
	m.refused.mu.Lock()
	all := maps.Clone(m.refused.last)
	m.refused.mu.Unlock()
	still := map[string]error{}
	for topic, last := range all {
		if err := last.by(l.less(last.recentBytes()), m.usage.latest(), topic); err != nil {
			still[topic] = err
			continue
		}
		m.refused.mu.Lock()
		if m.refused.last[topic] == last {
			delete(m.refused.last, topic)
		}
		m.refused.mu.Unlock()
	}
	return still
}
