package wal

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

// logOf returns a disk with a closed log whose entries have these terms, and of which some are damaged.
func logOf(t testing.TB, terms []uint64, damaged ...int) *simdisk.Disk {
	d := newDisk()
	s := open(t, d, Options{})
	for i, term := range terms {
		if err := s.StoreLog(&raft.Log{Index: uint64(i + 1), Term: term, Data: Seal([]byte(entry(i + 1)))}); err != nil {
			t.Fatal(err)
		}
	}
	_ = s.Close()
	d = d.Restart(true)
	for _, i := range damaged {
		d.Damage(func(path string, content []byte) bool {
			if filepath.Ext(path) == ".log" {
				content[bytes.Index(content, []byte(entry(i)))] ^= 1
			}
			return filepath.Ext(path) == ".log"
		})
	}
	return d
}

func TestRepairTakesOnlyEntriesThatTheLogHad(t *testing.T) {
	own := []uint64{1, 1, 1, 2, 2, 3, 3}
	for name, c := range map[string]struct {
		damaged      []int
		other        []uint64
		otherDamaged []int
		left         []int
		want         error
	}{
		"from an equal log":           {[]int{1, 3, 4, 6}, own, nil, nil, nil},
		"from a shorter one":          {[]int{4}, own[:4], nil, nil, nil},
		"from one with other damage":  {[]int{2, 4}, own, []int{3, 5}, nil, nil},
		"that the other lacks":        {[]int{2, 3, 4}, own, []int{3}, []int{2, 3}, ErrNotSupplied},
		"of a leader that was beaten": {[]int{4}, []uint64{1, 1, 1, 1, 1}, nil, []int{4}, ErrNotSupplied},
		"of a later leader":           {[]int{4}, []uint64{1, 1, 1, 4, 4}, nil, []int{4}, ErrNotSupplied},
		"at the end":                  {[]int{7}, own, nil, []int{7}, ErrNoGap},
		"of an intact log":            {nil, own, nil, nil, ErrNoGap},
	} {
		d := logOf(t, own, c.damaged...)
		_, err := open(t, d, Options{}).Repair(open(t, logOf(t, c.other, c.otherDamaged...), Options{ReadOnly: true}).Supply)
		s := open(t, d.Restart(true), Options{})
		if left := s.unreadable(t, len(own)); !errors.Is(err, c.want) || !slices.Equal(left, c.left) {
			t.Errorf("%s: got %v and the damaged entries %v, want %v and %v", name, err, left, c.want, c.left)
		}
		for i, term := range own {
			if l := new(raft.Log); s.GetLog(uint64(i+1), l) == nil && l.Term != term {
				t.Errorf("%s: entry %d has got the term %d", name, i+1, l.Term)
			}
		}
		s.append(t, len(own)+1, len(own)+1)
	}
}

func FuzzSuppliedEntries(f *testing.F) {
	gap := Gap{First: 2, Last: 3, Term: 1}
	f.Add(open(f, logOf(f, []uint64{1, 1, 1}), Options{}).Supply(gap))
	f.Fuzz(func(t *testing.T, frames []byte) {
		var indexes []uint64
		for _, l := range fetchEntries(gap, func(Gap) []byte { return frames }) {
			indexes = append(indexes, l.Index)
		}
		if got := fmt.Sprint(indexes); got != "[]" && got != "[3]" && got != "[2 3]" {
			t.Errorf("got the entries %s", got)
		}
	})
}
