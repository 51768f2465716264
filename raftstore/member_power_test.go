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

	"github.com/nsqmesh/nsqmesh/gossip/simnet"
	"github.com/nsqmesh/nsqmesh/raftstore/wal/simdisk"
)

// TestGroupsKeepWhatTheyAcknowledged cuts the power of, or kills, one or all members of a group, at any operation of their
// disks, with full disks, cut connections and elections in between. Every entry that Append has returned for must be in all
// members' logs afterwards, once and in order.
func TestGroupsKeepWhatTheyAcknowledged(t *testing.T) {
	n := *seeds
	if testing.Short() {
		n = min(n, 3)
	}
	acked := 0
	for seed := *first; seed < *first+n; seed++ {
		entries, err := storm(t, seed, false)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		acked += entries
	}
	t.Logf("%d entries were acknowledged", acked)
}

// TestGroupsLoseEntriesOnDisksThatLie is the control.
func TestGroupsLoseEntriesOnDisksThatLie(t *testing.T) {
	for seed := range uint64(100) {
		if _, err := storm(t, seed, true); errors.Is(err, errLost) {
			return
		} else {
			t.Log(err)
		}
	}
	t.Error("no run noticed")
}

var errLost = errors.New("an entry was acknowledged and is lost")

// storm returns how many entries were acknowledged.
func storm(t *testing.T, seed uint64, lying bool) (acked int, err error) {
	dir := filepath.Join(memoryDir(t), fmt.Sprint(seed))
	defer os.RemoveAll(dir)
	synctest.Test(t, func(t *testing.T) {
		w := &weather{crew: &crew{t, simnet.New(seed), map[string]*hand{}}, rnd: rand.New(rand.NewPCG(seed, 7))}
		for i := range 3 {
			h := w.add(i, dir)
			h.disk = simdisk.New(rand.New(rand.NewPCG(seed, uint64(i))))
			if lying {
				h.disk.Lies = true
				h.segment = 1 << 20 // a file that is complete is missed when the log is opened
			}
			w.hands = append(w.hands, h)
		}
		w.formed(3)
		err = w.run()
		acked = len(w.acked)
		for _, h := range w.hands {
			w.crash(h)
		}
		time.Sleep(time.Minute)
	})
	return acked, err
}

// weather is a group in a storm.
type weather struct {
	*crew
	rnd   *rand.Rand
	hands []*hand
	mu    sync.Mutex // guards the members of hands, which writers look at
	acked []string
}

func (w *weather) run() error {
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
		w.trouble()
		for range 1 + w.rnd.IntN(200) {
			time.Sleep(20 * time.Millisecond)
			for _, h := range w.hands {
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

// write appends entries at the leader, whoever that is.
func (w *weather) write(writer int, over chan struct{}) {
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
		if l == nil {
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

func (w *weather) trouble() {
	one := w.hands[w.rnd.IntN(len(w.hands))]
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
		for _, h := range w.hands {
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

func (w *weather) others(one *hand) (all []*simnet.Host) {
	for _, h := range w.hands {
		if h != one {
			all = append(all, h.host)
		}
	}
	return all
}

func (w *weather) crash(h *hand) {
	w.mu.Lock()
	m := h.Member
	h.Member = nil
	w.mu.Unlock()
	if m != nil {
		h.host.Crash()
		_ = m.Close()
	}
}

// restart ends all trouble.
func (w *weather) restart() error {
	w.net.Heal()
	for _, h := range w.hands {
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

func (w *weather) check() error {
	for _, h := range w.hands {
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
			return errors.New("no leader a minute after the storm")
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
	for _, h := range w.hands {
		for end := time.Now().Add(time.Minute); !slices.Equal(h.state.entries(), all); time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				return fmt.Errorf("%s has %d entries after a minute, the leader %d", h.id, len(h.state.entries()), len(all))
			}
		}
	}
	return nil
}
