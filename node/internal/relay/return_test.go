package relay

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestOnlyUnseenMessagesKeepTheirPlace(t *testing.T) {
	leave := func(c *consumer) { c.subscription.SetReady(0) }
	refuse := func(c *consumer) {
		got := c.take()
		leave(c)
		c.subscription.Return(message.IDs(got))
	}
	for name, test := range map[string]struct {
		node string
		act  func(*consumer)
		want []string
	}{
		"relayed and never taken": {"other", leave, []string{"a", "b", "c"}},
		"relayed and refused":     {"other", refuse, []string{"b", "c", "a"}},
		"refused at the owner":    {"owner", refuse, []string{"b", "c", "a"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMesh(t, "owner", "other")
				defer m.end()
				m.publish("owner", "a", "b", "c")
				first := m.consume(test.node, 1)
				time.Sleep(time.Second)
				test.act(first)
				time.Sleep(time.Second)
				if got := bodies(m.consume("owner", 3).take()); !slices.Equal(got, test.want) {
					t.Errorf("got %q, want %q", got, test.want)
				}
			})
		})
	}
}
