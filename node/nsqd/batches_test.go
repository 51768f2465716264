package nsqd

import (
	"errors"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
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
	if strings.Contains(bodies, "?") {
		return queue.ErrNoField
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if bodies != "first" {
		b.stored[t.Name()] += bodies
	}
	return nil
}

func TestCloseWaitsForAPublishThatIsBeingStored(t *testing.T) {
	inBubble(t, testOptions(), func(_ *testing.T, h *harness) {
		h.server.broker = &slowWrites{realBroker: realBroker{h.broker}, stored: map[string]string{}}
		client := h.open()
		client.Send("PUB t\n" + sized("a") + "PUB t\n" + sized("?")) // three writes, which outlast stopGrace
		synctest.Wait()
		var closing sync.WaitGroup
		closing.Go(h.server.Close)
		client.expect("response OK", "error E_BAD_MESSAGE PUB "+queue.ErrNoField.Error())
		closing.Wait()
	})
}

func TestPublishesToSeveralTopicsShareAWrite(t *testing.T) {
	rules := policy.NewRules([]policy.Rule{
		{Pattern: "d*", Policy: policy.Policy{"durability": "fsync"}},
		{Pattern: "memory", Policy: policy.Policy{"durability": "memory"}},
		{Pattern: "far", Policy: policy.Policy{"replicas": "3"}}, // this node leads no journal
	})
	withRules := func(o *queue.Options) {
		o.Policy = func(topic string) *policy.Limits { return new(rules.For(topic)) }
	}
	pub := func(topic, body string) string { return "PUB " + topic + "\n" + sized(body) }
	const ok, failed = "response OK", "error E_PUB_FAILED PUB failed broken"
	bad, notTried := "error E_BAD_MESSAGE PUB "+queue.ErrNoField.Error(), "error E_PUB_FAILED PUB failed "+errNotTried.Error()
	as := func(userAgent string) string { return "IDENTIFY\n" + sized(`{"user_agent":"`+userAgent+`"}`) }
	pastAFailure := pub("d1", "a") + pub("d2", "!") + pub("d1", "b") + pub("d2", "c")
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
		"each gets its answer behind a failure": {pastAFailure, []string{ok, failed, ok, failed}, 1, stored{"d1": "ab"}},
		"only the bad message is called bad": {
			pub("d1", "a") + pub("d1", "?") + pub("d2", "b") + pub("d1", "c"), []string{ok, bad, ok, notTried}, 3, stored{"d1": "a", "d2": "b"},
		},
		"a failure of another node":    {pub("far", "!") + pub("d1", "a"), []string{failed, ok}, 1, stored{"d1": "a"}},
		"a failure of a memory topic":  {pub("d1", "a") + pub("memory", "!") + pub("d1", "b"), []string{ok, failed, ok}, 1, stored{"d1": "ab"}},
		"nothing passes for pynsq":     {as("pynsq/0.9.1") + pastAFailure, []string{ok, ok, failed}, 2, stored{"d1": "a"}},
		"nothing passes on request":    {as("shop/2 stop-at-error") + pastAFailure, []string{ok, ok, failed}, 2, stored{"d1": "a"}},
		"nothing passes as with stock": {pub("memory", "!") + pub("d1", "a"), []string{failed}, 1, stored{}},
		"nothing passes for a client that may not read on": {
			"IDENTIFY\n" + sized(`{"report_duplicates":true}`) + pastAFailure, []string{ok, ok, failed}, 2, stored{"d1": "a"},
		},
		"such a client learns of each publish in doubt": {
			"IDENTIFY\n" + sized(`{"report_duplicates":true}`) + pub("d1", "!") + pub("d1", "a"), []string{ok, failed, failed}, 1, stored{},
		},
		"go-nsq reads on": {
			"IDENTIFY\n" + sized(`{"user_agent":"go-nsq/1.1.0","deflate_level":6,"short_id":""}`) + pastAFailure,
			[]string{ok, ok, failed, ok, failed}, 1, stored{"d1": "ab"},
		},
		"our Go client reads on": {
			"IDENTIFY\n" + sized(`{"report_duplicates":true,"reads_after_error":true}`) + pastAFailure,
			[]string{ok, ok, failed, ok, failed}, 1, stored{"d1": "ab"},
		},
		"a bad command comes last": {
			pub("d1", "a") + pub("d2", "b") + pub("d1", ""),
			[]string{ok, ok, "error E_BAD_MESSAGE PUB invalid message body size 0"}, 1, stored{"d1": "a", "d2": "b"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, testOptions(), func(t *testing.T, h *harness) {
				broker := &slowWrites{realBroker: realBroker{h.broker}, stored: stored{}}
				h.server.broker = broker
				client := h.open()
				for _, topic := range []string{"d1", "d2", "far", "memory"} {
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
