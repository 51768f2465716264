package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// strikeOperator does one of the things that operators do, while other faults strike. It removes messages only from the spare channel, so the
// other channels of the topic still owe all of theirs.
func strikeOperator(t *torture, ctx context.Context, _ *node, d time.Duration, rng *rand.Rand) error {
	n, topic, channel := t.anyNode(), topicName(rng.IntN(topics)), channelName(rng.IntN(channels))
	spare := channelName(spareChannel)
	switch rng.IntN(6) {
	case 0:
		channel = "" // the topic
		fallthrough
	case 1:
		t.setPaused(ctx, n, topic, channel, true)
		sleep.For(ctx, d)
		t.setPaused(ctx, t.anyNode(), topic, channel, false)
	case 2:
		t.operate(ctx, n, "requeue?", topic, channel, func(m *model.Model) func(model.Outcome) { return m.Disturb(topic) })
	case 3:
		t.operate(ctx, n, "empty?", topic, spare, func(m *model.Model) func(model.Outcome) { return m.Remove(topic, spare) })
	case 4: // its consumers create it again
		t.operate(ctx, n, "delete?scope=mesh&", topic, spare, func(m *model.Model) func(model.Outcome) { return m.Delete(n.index, topic, spare) })
	case 5: // refused unless the topic retains messages
		t.operate(ctx, n, "replay?from=3s&skip=true&", topic, spare, func(m *model.Model) func(model.Outcome) { return m.Replay(topic, spare, 3*time.Second) })
	}
	return nil
}

func (t *torture) setPaused(ctx context.Context, n *node, topic, channel string, paused bool) model.Outcome {
	action := map[bool]string{true: "pause?", false: "unpause?"}[paused]
	return t.operate(ctx, n, action, topic, channel, func(m *model.Model) func(model.Outcome) { return m.Pause(n.index, topic, channel, paused) })
}

// resumeAll ends the pauses that a fault has kept the operator from ending.
func (t *torture) resumeAll(ctx context.Context) {
	for topic := range topics {
		names := []string{""}
		for channel := range channels {
			names = append(names, channelName(channel))
		}
		for _, channel := range names {
			if !until(ctx, t.cfg.equal, 50*time.Millisecond, func() bool { return t.setPaused(ctx, t.anyNode(), topicName(topic), channel, false) == model.OK }) {
				t.fail(fmt.Errorf("no node resumes %s/%s", topicName(topic), channel))
			}
		}
	}
}

// operate asks a node for an action on a channel or, if that is empty, on the topic. It tells the model before and after.
func (t *torture) operate(ctx context.Context, n *node, action, topic, channel string, begin func(*model.Model) func(model.Outcome)) model.Outcome {
	path := "/topic/" + action + url.Values{"topic": {topic}}.Encode()
	if channel != "" {
		path = "/channel/" + action + url.Values{"topic": {topic}, "channel": {channel}}.Encode()
	}
	var end func(model.Outcome)
	t.ledger.tell(func(m *model.Model) { end = begin(m) })
	outcome := model.Unknown
	a, err := requestOK(ctx, http.MethodPost, "http://"+n.where().http+path, nil)
	if err == nil {
		outcome = model.OK
	}
	t.ledger.tell(func(*model.Model) { end(outcome) })
	t.cfg.logf("%v answers %s with %d", n, path, a.status)
	return outcome
}
