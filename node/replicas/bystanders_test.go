package replicas

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestALargeMeshGivesCopiesOnlyToNodesThatNeedThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newZonedMesh(t, strings.Fields("a1 a2 a3 a4 a5 a6 a7 a8")...)
		join := func(name string) {
			w.change(func() {
				w.nodes[name] = &host{w: w, dir: t.TempDir(), node: Node{Zone: name[:1]}, replicas: New(Options{})}
			})
			w.boot(name)
		}
		want := func(name string, takesPart bool, journals int) {
			t.Helper()
			wait(time.Minute)
			if copies, _ := w.spread(); (copies[name] > 0) != takesPart || len(w.leaders()) != journals {
				t.Fatalf("%s: %d journals with copies on %v", name, len(w.leaders()), copies)
			}
		}
		want("a8", true, 8)
		join("a0")
		want("a0", false, 8)
		w.nodes["a0"].hasTopic.Store(true)
		want("a0", true, 9)
		join("b1") // the first of its zone
		want("b1", true, 10)
	})
}
