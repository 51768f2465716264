//go:build seeded

package sim

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// A script that passes proves nothing unless it fails for a node that breaks its promise on purpose.
func TestSeededFaultsAreFound(t *testing.T) {
	for fault, c := range map[seeded.Fault]struct{ script, promise string }{
		seeded.DeliverUnwritten: {"keys-keep-their-order-through-takeovers", "key-"},
		seeded.StoreLocally:     {"keys-keep-their-order-through-takeovers", "key-"},
		seeded.RememberUnstored: {"repeat-of-a-failed-write-is-stored", "lost"},
	} {
		t.Run(string(fault), func(t *testing.T) {
			seeded.Choose(fault)
			defer seeded.Choose("")
			script, _ := readScript(t, "testdata/"+c.script+".txt")
			for range 5 { // runs differ a little
				if f := try(t, script); strings.HasPrefix(f.promise, c.promise) {
					t.Log(f.how)
					return
				}
			}
			t.Errorf("no run of %s broke the promise %s", c.script, c.promise)
		})
	}
}
