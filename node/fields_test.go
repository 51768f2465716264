package node

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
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
		loseNextAnswer(streams)
		if _, err := away.repeatsOf(t, `{"id":1}`, "no id"); !errors.Is(err, queue.ErrNoQuorum) || !slices.Equal(home.contents(), []string{"t 2"}) {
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

func TestHomeOfAnEarlierReleaseGetsNothingNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"dedupe": "body"})
		earlier := strings.NewReplacer(peers.TellsRepeats, "", policy.SeveralFields, "").Replace(strings.Join(abilities, " "))
		home.registry.SetNote(registry.AbilityNote, []byte(earlier))
		syncRegistries(t, away, home)
		if got, err := away.repeatsOf(t, "a", "a"); got != "" || err != nil || !slices.Equal(home.contents(), []string{"t 1"}) {
			t.Errorf("got %q (%v), and the home has %q; want a plain answer and one message", got, err, home.contents())
		}
		_, err := away.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "t", Set: policy.Policy{"key": "/a,/b"}})
		if !errors.Is(err, policy.ErrInvalid) {
			t.Errorf("several fields got %v, want a refusal", err)
		}
	})
}
