package replicas

import (
	"context"
	"errors"
	"time"

	"github.com/nsqmesh/nsqmesh/node/sleep"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// A copy cannot open while an entry after its last snapshot is damaged. It asks the other nodes for such entries. They answer from their
// files, whether their copies are open or not, so copies that are damaged in different places repair each other without a majority.

const (
	entriesPage    = 512 << 10 // bytes in one answer, which a call has room for as JSON
	entriesTimeout = 10 * time.Second
)

// repairInTime repairs the log of a closed copy, and reports whether it did. It waits a moment for nodes that start together with this one,
// unless the journal has a leader, which can replace the copy.
func (g *group) repairInTime(ctx context.Context) bool {
	for end := time.Now().Add(gossipDelay); ; {
		led := false
		for _, a := range g.r.askAll(ctx, askTimeout, g.holders(), request{Do: doAsk, ID: g.id}) {
			led = led || a.Leads
		}
		err := g.repairLog(ctx)
		if !errors.Is(err, wal.ErrNotSupplied) || led || time.Now().After(end) || !sleep.For(ctx, tick/2) {
			return err == nil
		}
	}
}

// repairLog replaces the damaged entries of a closed copy.
func (g *group) repairLog(ctx context.Context) error {
	log, err := wal.Open(g.memberDir(), wal.Options{Member: true})
	if err != nil {
		return err
	}
	entries, err := log.Repair(func(gap wal.Gap) []byte {
		for _, node := range g.holders() {
			if frames := g.fetchEntries(ctx, node, gap); len(frames) > 0 {
				return frames
			}
		}
		return nil
	})
	if entries > 0 {
		g.log.Info("damaged entries of a replicated journal repaired from another node", "entries", entries)
	}
	return errors.Join(err, log.Close())
}

// holders returns the other live nodes that have a copy.
func (g *group) holders() (all []string) {
	for _, n := range g.o.Nodes() {
		if server, _ := n.copyOf(g.id); server != "" && n.Alive && n.ID != g.o.Node {
			all = append(all, n.ID)
		}
	}
	return all
}

// fetchEntries returns what a node supplies for a gap. It returns nothing if that node fails, or runs a release that supplies none.
func (g *group) fetchEntries(ctx context.Context, node string, gap wal.Gap) (frames []byte) {
	for len(frames) < 2*wal.MaxEntry {
		one, cancel := context.WithTimeout(ctx, entriesTimeout)
		a, err := g.r.ask(one, node, request{Do: doSupply, ID: g.id, Gap: gap, Offset: uint(len(frames))})
		if cancel(); err != nil {
			break
		}
		if frames = append(frames, a.Entries...); len(a.Entries) < entriesPage {
			return frames
		}
	}
	return nil
}

// supply returns a page of what this copy has for the gap of another one.
func (g *group) supply(gap wal.Gap, offset uint) ([]byte, error) {
	log, err := wal.Open(g.memberDir(), wal.Options{Member: true, ReadOnly: true})
	if err != nil {
		return nil, err
	}
	frames := log.Supply(gap)
	frames = frames[min(offset, uint(len(frames))):]
	return frames[:min(entriesPage, len(frames))], log.Close()
}
