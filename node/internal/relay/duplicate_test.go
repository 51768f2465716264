package relay

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Two nodes have the same message, for example after a journal was recovered on both. If one of them got no answer,
// its copy would block its key until the timeout.
func TestCopiesOfAMessageFromTwoNodesComeInTurn(t *testing.T) {
	for name, holders := range map[string][]string{"both relayed": {"b", "c"}, "one relayed": {"a", "b"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMesh(t, "a", "b", "c")
				defer m.end()
				for _, node := range holders {
					if err := m.channel(node, "t", "c").Accept([]message.Message{{ID: 1, Timestamp: 1, Body: "x"}}); err != nil {
						t.Fatal(err)
					}
				}
				worker := m.consume("a", 10)
				for range holders {
					got := worker.take()
					if len(got) != 1 || got[0].Attempts != 1 {
						t.Fatalf("got %+v, want the first attempt of one copy", got)
					}
					worker.subscription.Finish(message.IDs(got), func(_ int, err error) { t.Error(err) })
					time.Sleep(10 * time.Second)
				}
				time.Sleep(2 * time.Minute)
				if got := worker.take(); len(got) > 0 {
					t.Errorf("%+v came again", got)
				}
			})
		})
	}
}
