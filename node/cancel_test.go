package node

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestCancelFindsTheHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, streams := awayAndHome(t, policy.Policy{"replace": "body"})
		for _, body := range []string{"a", "b", "c", "c"} {
			away.put(t, "t", body)
		}
		for _, want := range []message.Cancellation{message.Cancelled, message.NotFound} {
			if got, err := away.Cancel(t.Context(), "t", "a"); got != want || err != nil {
				t.Errorf("got %v (%v), want %v", got, err, want)
			}
		}
		loseNextAnswer(streams)
		if got, err := away.Cancel(t.Context(), "t", "b"); !errors.Is(err, queue.ErrNoQuorum) {
			t.Errorf("a cancel whose answer was lost says %v (%v), want an error", got, err)
		}
		if got := home.contents(); !slices.Equal(got, []string{"t 1"}) {
			t.Errorf("the home has %q, want one message", got)
		}
		if _, err := away.Cancel(t.Context(), "other", "a"); !errors.Is(err, queue.ErrNoReplace) || away.broker.FindTopic("other") != nil {
			t.Errorf("without the setting got %v, want ErrNoReplace and no new topic", err)
		}
	})
}
