package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// hasClocks reports whether nodes have clocks that can be set. They then run the seeded build, with none of its bugs turned on.
func (t *torture) hasClocks() bool {
	return t.cfg.seeded != "" && runtime.GOOS == "linux" && runtime.GOARCH == "amd64" && slices.Contains(t.cfg.faults, "clock")
}

// giveClock gives a node a clock of its own. The machine's is never touched.
func (t *torture) giveClock(n *node) error {
	if !t.hasClocks() {
		return nil
	}
	n.clock = filepath.Join(t.cfg.dir, fmt.Sprintf("node%d.clock", n.index))
	n.bin, n.env = t.cfg.seeded, []string{seeded.ClockVariable + "=" + n.clock}
	return n.setClock(0)
}

// setClock sets the offset of a node's wall clock, in seconds. The file must never be truncated: the node, or the one that it replaces,
// has it mapped.
func (n *node) setClock(seconds int64) error {
	f, err := os.OpenFile(n.clock, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(binary.NativeEndian.AppendUint64(nil, uint64(seconds)), 0)
	return err
}

// strikeClock shifts the clock of a node, and later resets it. Due times on disk use that clock, so while there are any it shifts by only
// a second; otherwise the run would have to wait for those messages.
func strikeClock(t *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) error {
	by := []int64{3600, -3600, 1, -1}[rng.IntN(4)]
	if due, _ := filepath.Glob(filepath.Join(n.dir, "*.due.dat")); len(due) > 0 {
		by = max(min(by, 1), -1)
	}
	t.cfg.logf("moved the clock of %v by %d s", n, by)
	jump := func(from, to int64) error {
		told := func() {
			t.ledger.tell(func(m *model.Model) { m.ClockSet(n.index, time.Duration(to-from)*time.Second) })
		}
		told()
		defer told() // for the messages in between
		return n.setClock(to)
	}
	if err := jump(0, by); err != nil {
		return err
	}
	sleep.For(ctx, d)
	return jump(by, 0)
}
