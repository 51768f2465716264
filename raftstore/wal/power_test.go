package wal

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

var seeds = flag.Int("seeds", 150, "runs of the power-cut test")

// TestPowerCuts kills the process and cuts the power at random operations, while opening as well, and lets writes and syncs fail. Whatever
// was acknowledged must be in the log afterwards, nothing else in its place, and no torn write may pass for damage.
func TestPowerCuts(t *testing.T) {
	n := uint64(*seeds)
	if testing.Short() {
		n = min(n, 16)
	}
	for seed := range n {
		if err := cutPower(t, seed, simdisk.Flaws{}); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// TestPowerCutsFindMissingSafeguards is the control of TestPowerCuts.
func TestPowerCutsFindMissingSafeguards(t *testing.T) {
	for _, flaws := range []simdisk.Flaws{{NoSync: true}, {NoDirSync: true}, {NoRewrite: true}} {
		seed := uint64(0)
		for ; seed < 1000 && cutPower(t, seed, flaws) == nil; seed++ {
			continue
		}
		if seed == 1000 {
			t.Errorf("no run noticed %+v", flaws)
		}
	}
}

// ledger knows what a log has to contain.
type ledger struct {
	rnd          *rand.Rand
	tried        map[uint64][][]byte // what may stand at an index: what was acknowledged, or all that was tried
	first, acked uint64
	terms        []uint64 // the acknowledged one, and those that were tried since
	isMixed      bool     // some writes are lazy although the log is not
}

func cutPower(t *testing.T, seed uint64, flaws simdisk.Flaws) (err error) {
	synctest.Test(t, func(*testing.T) {
		l := &ledger{rnd: rand.New(rand.NewPCG(seed, 1)), tried: map[uint64][][]byte{}, first: 1, terms: []uint64{0}, isMixed: seed%4 == 2}
		d := simdisk.New(l.rnd)
		d.Flaws = flaws
		for restart := 0; restart < 12 && err == nil; restart++ {
			if err = l.live(d, seed%4 == 3); err != nil {
				err = fmt.Errorf("after restart %d: %w", restart, err)
			}
			d = d.Restart(l.rnd.IntN(2) == 0)
		}
	})
	return err
}

// live opens the log, checks it, and uses it until the power is off.
func (l *ledger) live(d *simdisk.Disk, lazy bool) error {
	if l.rnd.IntN(3) == 0 {
		d.CutPower(l.rnd.IntN(12)) // while it is opened
	}
	damaged := false
	s, err := Open("x", Options{FileSize: 16 << 10, Lazy: lazy, Disk: d, Damaged: func() { damaged = true }})
	if errors.Is(err, simdisk.ErrPowerOff) {
		return nil
	} else if err != nil {
		return err
	}
	defer s.Close()
	if err := l.check(s); err != nil || damaged {
		return fmt.Errorf("damage reported: %t: %w", damaged, err)
	}
	d.CutPower(5 + l.rnd.IntN(120))
	for steps := 0; !d.Off(); steps++ {
		if steps > 1000 {
			return errors.New("the log takes no entries")
		}
		l.step(d, s, lazy)
	}
	return nil
}

func (l *ledger) step(d *simdisk.Disk, s *Store, lazy bool) {
	_, last := s.Range()
	last = max(last, l.acked)
	switch n := l.rnd.IntN(40); {
	case n == 0:
		d.Failures.Store(int64(1 + l.rnd.IntN(4)))
	case n <= 2:
		d.Unsynced.Store(1)
	case n == 3 && l.acked > l.first+3:
		l.first += 1 + l.rnd.Uint64N(l.acked-l.first-1) // perhaps: what may be gone need not be there
		_ = s.Compact(l.first-1, 0)
		all, _ := s.Files()
		for _, f := range all {
			if f.Role == Unused {
				_ = s.Remove(f.Name)
			}
		}
	case n == 4:
		term := l.rnd.Uint64()
		if l.terms = append(l.terms, term); s.SetUint64([]byte("term"), term) == nil {
			l.terms = []uint64{term}
		}
	case n == 5:
		_ = s.EndFile()
	case n <= 7:
		time.Sleep(syncDelay)
		if synctest.Wait(); lazy && s.Sync() == nil {
			l.acked = last
		}
	case n == 8 && !lazy && last > l.first+3:
		l.store(s, last-l.rnd.Uint64N(3), lazy)
	default:
		l.store(s, last+1, lazy || (l.isMixed && n%2 == 0))
	}
}

// store writes a few entries from an index on.
func (l *ledger) store(s *Store, index uint64, lazy bool) {
	var logs []*raft.Log
	for range 1 + l.rnd.IntN(3) {
		data := make([]byte, l.rnd.IntN(3000))
		for i := range data {
			data[i] = byte(l.rnd.Uint32())
		}
		logs, l.tried[index] = append(logs, &raft.Log{Index: index, Term: 1, Data: data}), append(l.tried[index], data)
		index++
	}
	if s.store(logs, lazy) != nil {
		l.acked = min(l.acked, index-1) // they may have replaced the end
		return
	}
	for _, one := range logs {
		l.tried[one.Index] = [][]byte{one.Data}
	}
	if !lazy {
		l.acked = index - 1
	}
}

func (l *ledger) check(s *Store) error {
	first, last := s.Range()
	if last < l.acked || first > l.first {
		return fmt.Errorf("%d to %d were acknowledged, the log has %d to %d", l.first, l.acked, first, last)
	}
	for i := max(first, 1); i <= last; i++ {
		var got raft.Log
		if err := s.GetLog(i, &got); err != nil {
			return err
		}
		if !slices.ContainsFunc(l.tried[i], func(b []byte) bool { return bytes.Equal(b, got.Data) }) {
			return fmt.Errorf("entry %d of %d (acknowledged: %d) is not what was written", i, last, l.acked)
		}
		l.tried[i] = [][]byte{got.Data}
	}
	term, _ := s.GetUint64([]byte("term"))
	if !slices.Contains(l.terms, term) {
		return fmt.Errorf("the term is %d, want one of %v", term, l.terms)
	}
	l.acked, l.terms = last, []uint64{term} // what was read once must stay
	return nil
}
