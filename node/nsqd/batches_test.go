package nsqd

import (
	"errors"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// slowWrites takes a second of virtual time for each write, and fails those that have the body "!".
type slowWrites struct {
	realBroker
	mu     sync.Mutex
	stored map[string]string
}

func (b *slowWrites) Publish(t *queue.Topic, batch []message.Message) error {
	time.Sleep(time.Second)
	bodies := ""
	for _, m := range batch {
		bodies += m.Body
	}
	if strings.Contains(bodies, "!") {
		return errors.New("broken")
	}
	_ = t.Put(batch) // only so that a limit is reached
	b.mu.Lock()
	defer b.mu.Unlock()
	if bodies != "first" {
		b.stored[t.Name()] += bodies
	}
	return nil
}

func TestPublishesToSeveralTopicsShareAWrite(t *testing.T) {
	rules := policy.NewRules([]policy.Rule{
		{Pattern: "d*", Policy: policy.Policy{"durability": "fsync"}},
		{Pattern: "far", Policy: policy.Policy{"replicas": "3", "max-defer": "1s"}}, // this node leads no journal
		{Pattern: "limited", Policy: policy.Policy{"max-depth": "3"}},
	})
	withRules := func(o *queue.Options) {
		o.Policy = func(topic string) *policy.Limits { return new(rules.For(topic)) }
	}
	pub := func(topic, body string) string { return "PUB " + topic + "\n" + sized(body) }
	const ok, failed = "response OK", "error E_PUB_FAILED PUB failed broken"
	type stored = map[string]string
	for name, c := range map[string]struct {
		sent    string
		answers []string
		writes  time.Duration // one after another
		stored  stored
	}{
		"of any kind, in order": {
			pub("d1", "a") + pub("d2", "b") + pub("memory", "c") + "DPUB d1 5\n" + sized("d") + "MPUB d2\n" + mpubBody("e", "f"),
			[]string{ok, ok, ok, ok, ok}, 1, stored{"d1": "ad", "d2": "bef", "memory": "c"},
		},
		"a failure ends its topic": {
			pub("d1", "a") + pub("d2", "!") + pub("d1", "b") + pub("d2", "c"), []string{ok, failed}, 1, stored{"d1": "ab"},
		},
		"nothing passes a limit": {
			pub("d1", "a") + pub("limited", "b") + pub("limited", "c") + pub("d1", "d") + pub("limited", "!") + pub("d1", "e"),
			[]string{ok, ok, ok, ok, failed}, 2, stored{"d1": "ad", "limited": "bc"},
		},
		"nothing passes as with stock": {pub("memory", "!") + pub("d1", "a"), []string{failed}, 1, stored{}},
		"a bad command comes last": {
			pub("d1", "a") + pub("d2", "b") + pub("d1", ""),
			[]string{ok, ok, "error E_BAD_MESSAGE PUB invalid message body size 0"}, 1, stored{"d1": "a", "d2": "b"},
		},
		"nothing passes what another node will refuse": {
			pub("far", "a") + "DPUB far 5000\n" + sized("!") + pub("d1", "b"),
			[]string{ok, "error E_DPUB_FAILED DPUB failed broken"}, 2, stored{"far": "a"},
		},
		"a limit that is not reached": {
			pub("d1", "a") + pub("limited", "b") + pub("d1", "c"), []string{ok, ok, ok}, 1, stored{"limited": "b", "d1": "ac"},
		},
		"a limit that has room again": {
			pub("d1", "a") + strings.Repeat(pub("limited", "b"), 3) + pub("d1", "c"), []string{ok, ok, ok, ok, ok}, 3, stored{"limited": "bbb", "d1": "ac"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, testOptions(), func(t *testing.T, h *harness) {
				broker := &slowWrites{realBroker: realBroker{h.broker}, stored: stored{}}
				h.server.broker = broker
				client := h.open()
				for _, topic := range []string{"d1", "d2", "far", "limited", "memory"} {
					client.Send(pub(topic, "first"))
					client.expect(ok)
				}
				began := time.Now()
				client.Send(c.sent)
				client.expectAt(began, c.writes*time.Second, c.answers...)
				if !maps.Equal(broker.stored, c.stored) {
					t.Errorf("stored %v, want %v", broker.stored, c.stored)
				}
			}, withRules)
		})
	}
}
