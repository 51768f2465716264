package raftstore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
)

// TestGroupsKeepAcknowledgedEntries cuts the power of, or kills, one or all members of a group, at any operation of their
// disks, with full disks, cut connections and elections in between. Every entry that Append has returned for must be in all
// members' logs afterwards, once and in order.
func TestGroupsKeepAcknowledgedEntries(t *testing.T) {
	n := *seeds
	if testing.Short() {
		n = min(n, 3)
	}
	acked := 0
	for seed := *first; seed < *first+n; seed++ {
		entries, err := runWithFaults(t, seed, false)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		acked += entries
	}
	t.Logf("%d entries were acknowledged", acked)
}

// TestGroupsLoseEntriesOnDisksThatLie checks that the simulation notices lost entries.
func TestGroupsLoseEntriesOnDisksThatLie(t *testing.T) {
	for seed := range uint64(100) {
		if _, err := runWithFaults(t, seed, true); errors.Is(err, errLost) || errors.Is(err, ErrDamaged) {
			return
		} else {
			t.Log(err)
		}
	}
	t.Error("no run lost an entry")
}

var errLost = errors.New("an entry was acknowledged and is lost")

// runWithFaults runs a group through random faults and returns how many entries were acknowledged.
func runWithFaults(t *testing.T, seed uint64, lying bool) (acked int, err error) {
	dir := filepath.Join(memoryDir(t), fmt.Sprint(seed))
	defer os.RemoveAll(dir)
	synctest.Test(t, func(t *testing.T) {
		w := &faultyGroup{memberSim: &memberSim{t, simnet.New(seed), map[string]*memberHost{}}, rnd: rand.New(rand.NewPCG(seed, 7))}
		for i := range 3 {
			h := w.add(i, dir)
			h.disk = simdisk.New(rand.New(rand.NewPCG(seed, uint64(i))))
			if lying {
				h.disk.NoSync = true
			}
			w.hosts = append(w.hosts, h)
		}
		w.formed(3)
		err = w.run()
		acked = len(w.acked)
		for _, h := range w.hosts {
			w.crash(h)
		}
		time.Sleep(time.Minute)
	})
	return acked, err
}

// faultyGroup is a group that is exposed to random faults.
type faultyGroup struct {
	*memberSim
	rnd   *rand.Rand
	hosts []*memberHost
	mu    sync.Mutex // guards each host's Member, which writers read
	acked []string
}

func (w *faultyGroup) run() error {
	var writers sync.WaitGroup
	over := make(chan struct{})
	end := sync.OnceFunc(func() {
		close(over)
		writers.Wait()
	})
	defer end()
	for i := range 2 {
		writers.Go(func() { w.write(i, over) })
	}
	for range 12 {
		w.injectFault()
		for range 1 + w.rnd.IntN(200) {
			time.Sleep(20 * time.Millisecond)
			for _, h := range w.hosts {
				if h.disk.Off() {
					w.crash(h)
				}
			}
		}
		if err := w.restart(); err != nil {
			return err
		}
	}
	end()
	return w.check()
}

// write appends entries at the current leader.
func (w *faultyGroup) write(writer int, over chan struct{}) {
	for n := 0; ; n++ {
		select {
		case <-over:
			return
		case <-time.After(50 * time.Millisecond):
		}
		w.mu.Lock()
		h := w.leader()
		var l *Member
		if h != nil {
			l = h.Member
		}
		w.mu.Unlock()
		if l == nil || l.takeOver() != nil {
			continue
		}
		entry := fmt.Sprintf("%d %d %0*d", writer, n, 1+100*(n%20), 0)
		if _, err := l.Append([]byte(entry)); err == nil {
			w.mu.Lock()
			w.acked = append(w.acked, entry)
			w.mu.Unlock()
		}
	}
}

func (w *faultyGroup) injectFault() {
	one := w.hosts[w.rnd.IntN(len(w.hosts))]
	if one.Member == nil {
		return
	}
	if w.rnd.IntN(2) == 0 {
		_ = one.Save()
	}
	switch w.rnd.IntN(8) {
	case 0, 1:
		one.disk.CutPower(w.rnd.IntN(40))
	case 2, 3:
		for _, h := range w.hosts {
			h.disk.CutPower(w.rnd.IntN(10))
		}
	case 4:
		one.disk.Full.Store(true)
	case 5:
		one.Elect()
	case 6:
		w.net.Split([]*simnet.Host{one.host}, w.others(one))
	case 7:
		one.disk.Unsynced.Store(int64(1 + w.rnd.IntN(4)))
	}
}

func (w *faultyGroup) others(one *memberHost) (all []*simnet.Host) {
	for _, h := range w.hosts {
		if h != one {
			all = append(all, h.host)
		}
	}
	return all
}

func (w *faultyGroup) crash(h *memberHost) {
	w.mu.Lock()
	m := h.Member
	h.Member = nil
	w.mu.Unlock()
	if m != nil {
		h.host.Crash()
		_, _ = m.Close(), h.log.Close()
	}
}

// restart ends all faults and starts the members that are down.
func (w *faultyGroup) restart() error {
	w.net.Heal()
	for _, h := range w.hosts {
		h.disk.Full.Store(false)
		if h.Member != nil {
			if err := h.Failure(); err != nil && !h.disk.Off() {
				return fmt.Errorf("%s failed: %w", h.id, err)
			}
			continue
		}
		h.disk = h.disk.Restart(w.rnd.IntN(3) == 0)
		if w.rnd.IntN(3) == 0 {
			h.disk.CutPower(w.rnd.IntN(12)) // while it is opened, or soon after
		}
		w.mu.Lock()
		err := h.start()
		w.mu.Unlock()
		if err != nil && !h.disk.Off() {
			return fmt.Errorf("%s does not start again: %w", h.id, err)
		} else if err != nil {
			h.host.Crash()
		}
	}
	return nil
}

func (w *faultyGroup) check() error {
	for _, h := range w.hosts {
		for h.disk.Off() || h.Member == nil {
			w.crash(h)
			if err := w.restart(); err != nil {
				return err
			}
		}
		h.disk.CutPower(-1)
	}
	var all []string
	for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if l := w.leader(); l != nil && l.CatchUp(context.Background()) == nil {
			all = l.state.entries()
			break
		}
		if time.Now().After(end) {
			return errors.New("no leader a minute after the last fault")
		}
	}
	places := map[string]int{}
	for i, entry := range all {
		if before, twice := places[entry]; twice {
			return fmt.Errorf("entry %.10s is there as number %d and %d", entry, before, i)
		}
		places[entry] = i
	}
	for _, entry := range w.acked {
		if _, kept := places[entry]; !kept {
			return fmt.Errorf("%w: %.10s; %d are there", errLost, entry, len(all))
		}
	}
	for _, h := range w.hosts {
		for end := time.Now().Add(time.Minute); !slices.Equal(h.state.entries(), all); time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				return fmt.Errorf("%s has %d entries after a minute, the leader %d", h.id, len(h.state.entries()), len(all))
			}
		}
	}
	return nil
}
