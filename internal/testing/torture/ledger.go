package main

import (
	"fmt"
	"hash/crc32"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// ledger tells the model what all goroutines of a run do and see. Its lock is a leaf.
type ledger struct {
	begun   time.Time
	setting setting

	mu        sync.Mutex
	model     *model.Model
	skipped   time.Duration // by which the model's clock is ahead
	told      time.Duration // when the model last learnt something
	over      bool          // the model is told nothing more, and may be used without the lock
	published int
	open      map[int]time.Duration // when each publish without an answer began
	oks       []time.Duration       // of every acknowledged call
	blows     map[model.Blow]int
}

// newLedger returns the ledger of a mesh whose nodes have the policy of the setting, and all channels.
func newLedger(nodes int, s setting) *ledger {
	l := &ledger{begun: time.Now(), setting: s, open: map[int]time.Duration{}, blows: map[model.Blow]int{}}
	var all []int
	for node := range nodes {
		all = append(all, node)
	}
	l.model = model.New(all, messageTimeout, func() time.Duration { return l.now() + l.skipped })
	for topic := range topics {
		l.model.Configure(model.EveryNode, topicName(topic), s.policy)
	}
	for _, node := range all {
		hasChannels(l.model, node, channels+1)
	}
	l.skipped = model.Settle
	return l
}

// hasChannels tells the model that a node has the first n channels of each topic.
func hasChannels(m *model.Model, node, n int) {
	for topic := range topics {
		for channel := range n {
			m.Create(node, topicName(topic), channelName(channel))(model.OK)
		}
	}
}

func (l *ledger) now() time.Duration { return time.Since(l.begun) }

// tell calls f with the model. A machine that stalls is a fault to it, because messages in flight time out then. It has stalled if a
// publish is slow, or if this program did not run.
func (l *ledger) tell(f func(*model.Model)) {
	const slow = messageTimeout / 4
	called := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
		return
	}
	// A consumer comes here twice for each message in its buffer. With such waits the last of them times out there.
	if l.now()-called > messageTimeout/(2*ready) {
		l.model.Lagged()
	}
	oldest := l.told
	for _, began := range l.open {
		oldest = min(oldest, began)
	}
	l.model.Fault("stall", l.now()-oldest > slow)
	l.told = l.now()
	f(l.model)
}

// close ends the load, and lets the time pass that the model gives a mesh to recover.
func (l *ledger) close() {
	l.tell(func(m *model.Model) {
		m.Fault("stall", false)
		l.over, l.skipped = true, l.skipped+model.Recovery
	})
}

// during tells the model that something begins, and returns the function that tells it the end.
func (l *ledger) during(begin func(*model.Model) (end func())) func() {
	var end func()
	l.tell(func(m *model.Model) { end = begin(m) })
	return func() { l.tell(func(*model.Model) { end() }) }
}

// fault records a fault, until ended is called. Its name must be unique.
func (l *ledger) fault(name string) (ended func()) {
	return l.during(func(m *model.Model) func() {
		m.Fault(name, true)
		return func() { m.Fault(name, false) }
	})
}

// diskFails records that a disk fails or is full, until ended is called.
func (l *ledger) diskFails(n *node, full bool) (ended func()) {
	return l.during(func(m *model.Model) func() {
		m.Disk(n.index, true, full)
		return func() { m.Disk(n.index, false, false) }
	})
}

// drain records that a node drains, until ended is called.
func (l *ledger) drain(n *node) (ended func()) {
	return l.during(func(m *model.Model) func() { return m.Drain(n.index) })
}

// down records that a node has ended. Only one disk is lost at a time, so that never excuses the loss of a replicated message.
func (l *ledger) down(n *node, blow model.Blow) {
	l.tell(func(m *model.Model) {
		if l.blows[blow]++; blow == model.Wipe {
			m.Vouch()
		}
		m.Down(n.index, blow)
	})
}

// up records that a node has started. It must have the channels that nobody deletes, from its disk or from the mesh.
func (l *ledger) up(n *node) {
	l.tell(func(m *model.Model) {
		m.Up(n.index)
		hasChannels(m, n.index, channels)
	})
}

// publish makes the bodies of n messages, and returns the function to call with the outcome of their publish. They repeat the earlier
// bodies, if there are any.
func (l *ledger) publish(node, topic, n int, delay time.Duration, padding func() int, earlier ...string) (bodies []string, end func(model.Outcome, string)) {
	var first int
	var answered func(model.Outcome, string)
	l.tell(func(m *model.Model) {
		first, l.open[l.published] = l.published, l.now()
		for range n {
			name := fmt.Sprint("m", l.published)
			check := crc32.ChecksumIEEE([]byte(name)) // so that no flipped bit makes one message of another
			bodies, l.published = append(bodies, fmt.Sprintf("%s %x%s", name, check, strings.Repeat(".", padding()))), l.published+1
		}
		if l.setting.keyed() {
			addFields(bodies, earlier)
		}
		answered = m.Publish(node, topicName(topic), bodies, delay)
	})
	return bodies, func(o model.Outcome, answer string) {
		l.tell(func(*model.Model) {
			delete(l.open, first)
			if answered(o, answer); o == model.OK {
				l.oks = append(l.oks, l.now())
			}
		})
	}
}

func (l *ledger) acknowledgedAfter(at time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.oks) > 0 && l.oks[len(l.oks)-1] > at
}

// mayAlter reports whether damage may have changed a body: the records of disk queues have no checksum. l.mu is held, or the run is over.
func (l *ledger) mayAlter() bool { return l.blows[model.Wipe] > 0 && !l.setting.durable() }

// delivered records a delivery before it is answered.
func (l *ledger) delivered(c model.Consumer, got *nsq.Message) {
	body := string(got.Body)
	l.tell(func(m *model.Model) {
		if m.Published(body) || !l.mayAlter() {
			m.Delivered(c, body, int(got.Attempts))
			m.Numbered(c, body, string(got.ID[:]))
		}
	})
}
