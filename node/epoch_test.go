package node

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/fence"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

var oldEpoch, newEpoch = fence.Epoch{Producer: 1}, fence.Epoch{Producer: 1, Number: 1}

func (n *testNode) publishIn(e fence.Epoch, body string) error {
	topic, err := n.Topic("t")
	if err != nil {
		return err
	}
	return n.PublishInEpoch(e, topic, []message.Message{{Body: body}})
}

func TestHomeRefusesWhatAProducerHasGivenUp(t *testing.T) {
	for name, c := range map[string]struct {
		settings policy.Policy
		want     error
	}{
		"replace":            {policy.Policy{"replace": "bytes:0-1"}, fence.ErrGivenUp},
		"replace and dedupe": {policy.Policy{"replace": "bytes:0-1", "dedupe": "bytes:1-2"}, fence.ErrGivenUp},
		"without replace":    {policy.Policy{"key": "bytes:0-1"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				away, home, _ := awayAndHome(t, c.settings)
				if err := errors.Join(away.publishIn(oldEpoch, "a1"), home.publishIn(newEpoch, "a3")); err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				if err := away.publishIn(oldEpoch, "a2"); !errors.Is(err, c.want) || time.Since(began) > time.Second {
					t.Errorf("got %v after %v, want %v at once", err, time.Since(began), c.want)
				}
			})
		})
	}
}

func TestCancelThatStallsBetweenNodesSparesTheNextJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, streams := awayAndHome(t, policy.Policy{"replace": "body"})
		away.put(t, "t", "a")
		if _, err := away.CancelInEpoch(t.Context(), oldEpoch, "t", "opens the stream"); err != nil {
			t.Fatal(err)
		}
		wake, stalled := make(chan struct{}), make(chan error)
		streams.before = func(string) error {
			<-wake
			return nil
		}
		go func() {
			_, err := away.CancelInEpoch(t.Context(), oldEpoch, "t", "a")
			stalled <- err
		}()
		synctest.Wait()
		if _, err := home.CancelInEpoch(t.Context(), newEpoch, "t", "a"); err != nil {
			t.Error(err)
		}
		if err := home.publishIn(newEpoch, "a"); err != nil {
			t.Error(err)
		}
		close(wake)
		if err := <-stalled; !errors.Is(err, fence.ErrGivenUp) || !slices.Equal(home.contents(), []string{"t 1"}) {
			t.Errorf("the late cancel says %v, and leaves %q", err, home.contents())
		}
	})
}
