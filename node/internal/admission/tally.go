package admission

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const (
	// burstPause is the time without a refusal after which a burst is over.
	burstPause = time.Minute

	// maxBursts limits the bursts that are tracked. Further refusals count only in the totals.
	maxBursts = 1000
)

// tally counts refused publishes. A topic at its limit has room for a moment after each FIN, so a forecast alone would often miss it.
type tally struct {
	mu sync.Mutex

	// byReason counts all refusals since the node's start.
	byReason map[api.Reason]uint64

	// bursts holds the recent refusals, by topic and reason.
	bursts map[subject]*burst

	// swept is when ended bursts were last removed.
	swept time.Time
}

// subject is the key of a burst: a topic, and the reason why it was refused.
type subject struct {
	// topic is empty if the topic is not known. Such refusals count only in the totals.
	topic string

	reason api.Reason
}

// burst is a series of refusals.
type burst struct {
	count int64
	last  time.Time

	// text is the error of the last refusal.
	text string
}

// newTally begins with a zero for each reason, so that an alert sees the first refusal as an increase.
func newTally() *tally {
	t := &tally{byReason: map[api.Reason]uint64{}, bursts: map[subject]*burst{}}
	for _, r := range reasons {
		t.byReason[r.reason] = 0
	}
	for reason := range protocolTexts {
		t.byReason[reason] = 0
	}
	return t
}

// add counts a refused publish in the totals, and among its topic's recent refusals unless too many are tracked.
func (t *tally) add(s subject, text string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byReason[s.reason]++
	t.sweep()
	b := t.bursts[s]
	if b == nil {
		if s.topic == "" || len(t.bursts) >= maxBursts {
			return
		}
		s.topic = strings.Clone(s.topic) // it may be a part of a request
		b = &burst{}
		t.bursts[s] = b
	}
	b.count++
	b.last, b.text = time.Now(), text
}

// sweep forgets the topics and reasons without a refusal for burstPause. It runs at most once a second. t.mu is held.
func (t *tally) sweep() {
	if now := time.Now(); now.Sub(t.swept) >= time.Second {
		maps.DeleteFunc(t.bursts, func(_ subject, b *burst) bool { return now.Sub(b.last) >= burstPause })
		t.swept = now
	}
}

func (t *tally) totals() map[api.Reason]uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.byReason)
}

// recent returns how many publishes each topic has refused lately, for each reason.
func (t *tally) recent() map[subject]api.TopicRefusal {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweep()
	all := map[subject]api.TopicRefusal{}
	for s, b := range t.bursts {
		all[s] = api.TopicRefusal{Topic: s.topic, Reason: s.reason, Text: b.text, Lately: b.count}
	}
	return all
}
