package homes

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

func TestHomeIsGoneWithItsLastCopyAndCostsNoMemoryUntilThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		holder := "c"
		h := &Homes{o: Options{MayHaveCopy: func(node, _ string) bool { return node == holder }}}
		at, members := location{safety: 3, id: "journal"}, peers.Members{{ID: "a"}, {ID: "b"}, {ID: "c"}}
		staysGone := func() bool {
			h.isGone("t", at, members)
			time.Sleep(goneAfter)
			return h.isGone("t", at, members)
		}
		if staysGone() {
			t.Error("a home is gone although a member has a copy")
		}
		least := testing.AllocsPerRun(100, func() { h.stateOf("t") })
		if got := testing.AllocsPerRun(100, func() { h.isGone("t", at, members) }); got > least {
			t.Errorf("a check takes %.0f allocations, want %.0f", got, least)
		}
		if holder = ""; !staysGone() {
			t.Error("a home without a copy is not gone")
		}
	})
}
