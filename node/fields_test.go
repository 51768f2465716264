package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/internal/fieldcheck"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// repeatsOf publishes a batch to the topic t.
func (n *testNode) repeatsOf(t *testing.T, bodies ...string) (string, error) {
	t.Helper()
	topic, err := n.Topic("t")
	must(t, err)
	var batch []message.Message
	for _, body := range bodies {
		batch = append(batch, message.Message{Body: body})
	}
	err = n.Publish(topic, batch)
	return message.Repeats(batch), err
}

func loseNextAnswer(streams *testStreams) {
	var answers atomic.Int32
	streams.after = func(string) error {
		if answers.Add(1) == 1 {
			return errors.New("the answer is lost")
		}
		return nil
	}
}

func TestForwardedPublishLearnsWhatWasLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, _, _ := awayAndHome(t, policy.Policy{"dedupe": "bytes:0-1"})
		got, err := away.repeatsOf(t, append(slices.Repeat([]string{"a1"}, 2001), "b1", "a2")...)
		if want := "0" + strings.Repeat("1", 2000) + "02"; got != want || err != nil {
			t.Errorf("got %q (%v), want %q", got, err, want)
		}
	})
}

func TestMessageIsNoDuplicateOfItsOwnFirstTry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, _, streams := awayAndHome(t, policy.Policy{"dedupe": "bytes:0-1"})
		loseNextAnswer(streams)
		if got, err := away.repeatsOf(t, "a1", "a2"); got != "02" || err != nil {
			t.Errorf("got %q (%v), want only the other body to be left out", got, err)
		}
	})
}

func TestBodyWithoutAnIDIsNotForwardedTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, streams := awayAndHome(t, policy.Policy{"key": "topic", "dedupe": "/id"})
		away.put(t, "t", "the stream works")
		loseNextAnswer(streams)
		if _, err := away.repeatsOf(t, `{"id":1}`, "no id"); !errors.Is(err, queue.ErrNoQuorum) || !slices.Equal(home.contents(), []string{"t 3"}) {
			t.Errorf("got %v, and the home has %q; want an error and each message once", err, home.contents())
		}
	})
}

func TestRequiredFieldRefusesTheWholeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"key": "/k", "dedupe": "/a,/b", "require-fields": "true"})
		const good = `{"k":0,"a":1,"b":2}`
		for _, bad := range []string{"text", `{"a":1,"b":3}`, `{"k":1,"a":1}`, `{"k":1,"a":1,"b":""}`} {
			if _, err := away.repeatsOf(t, good, bad); !errors.Is(err, queue.ErrNoField) {
				t.Errorf("%s got %v, want ErrNoField", bad, err)
			}
		}
		if got, err := away.repeatsOf(t, good); got != "" || err != nil {
			t.Errorf("got the repeats %q (%v), want it stored", got, err)
		}
		must(t, home.broker.Republish(queue.Again{Topic: "t", Messages: []message.Message{{Body: "a letter that is sent back"}}}))
	})
}

func TestNewFieldIsTriedOnTheMessagesOfAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, 1), newNode(t, 2)
		b.channel(t, "t", "one")
		b.channel(t, "t", "two")
		for source, n := range []*testNode{a, b} {
			for id := range 10 {
				n.put(t, "t", fmt.Sprintf(`{"source":"%d","id":%d,"type":"sale","unset":0}`, source, id))
			}
			time.Sleep(time.Minute)
		}
		syncRegistries(t, a, b)
		a.reach(b)
		for _, step := range []struct {
			set         policy.Policy
			count, want string
		}{
			{policy.Policy{"dedupe": "/id"}, "t: 9 of 20", "the id of a different message"},
			{policy.Policy{"dedupe": "/id", "dedupe-window": "30s"}, "", ""},
			{policy.Policy{"dedupe": "/source,/id", "key": "/source", "require-fields": "true"}, "", ""},
			{policy.Policy{"dedupe": "/source.id"}, "t: 20 of 20", "no value for dedupe"},
			{policy.Policy{"dedupe": "/unset"}, "t: 20 of 20", "looks unset"},
			{policy.Policy{"key": "/Source"}, "t: 20 of 20", "no value for key"},
			{policy.Policy{"key": "/Source", "require-fields": "true"}, "t: 20 of 20", "will refuse"},
			{policy.Policy{"key": "/type"}, "t: 20 of 20", "the same value"},
			{policy.Policy{"key": "topic"}, "", ""},
		} {
			report, err := a.PreviewPolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "t*", Set: step.set})
			got := strings.Join(report.Warnings(), "; ")
			if err != nil || !strings.HasPrefix(got, step.count) || !strings.Contains(got, step.want) || (step.want == "" && got != "") {
				t.Errorf("%v warns %q (%v), want %q and %q", step.set, got, err, step.count, step.want)
			}
		}
	})
}

func TestTrialsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, fieldcheck.Sample{Tried: 1, Refused: 2, WithoutKey: 3, WithoutID: 4, ZeroID: 5, Keys: []uint32{6}, IDs: []fieldcheck.Use{{ID: 7, Body: 8, Age: 9}}},
		`{"tried":1,"refused":2,"without_key":3,"without_id":4,"zero_id":5,"keys":[6],"ids":[{"id":7,"body":8,"age":9}]}`)
}
