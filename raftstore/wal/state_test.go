package wal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

// withState returns the disk after a kill, with other content in the state of a store.
func (s *testStore) withState(d *simdisk.Disk, change func([]byte) []byte) *simdisk.Disk {
	next, name := d.Restart(true), s.path(s.relativePath("log", stateName))
	next.Put(name, change(next.Contents()[name]))
	return next
}

func zeroing(from, to int) func([]byte) []byte {
	return func(b []byte) []byte {
		clear(b[from:to])
		return b
	}
}

func TestDamageToAPartOfTheStateIsReportedAndLosesNothing(t *testing.T) {
	damages := map[string]func([]byte) []byte{
		"first half zeroed":     zeroing(0, slotSize),
		"three quarters zeroed": zeroing(0, 3*copySize),
		"cut to half":           func(b []byte) []byte { return b[:slotSize] },
		"cut to a page":         func(b []byte) []byte { return b[:4096] },
	}
	for _, at := range []int{0, copySize + 4, slotSize + 9, slotSize + copySize + slotHead} {
		damages[fmt.Sprint("flipped at ", at)] = func(b []byte) []byte {
			b[at] ^= 1
			return b
		}
	}
	for votes := range uint64(3) {
		d := newDisk()
		s := open(t, d, Options{Member: true})
		s.append(t, 1, 3)
		for term := range votes {
			if err := errors.Join(s.SetUint64([]byte(voteTermKey), term+1), s.Set([]byte(voteCandidateKey), []byte("a"))); err != nil {
				t.Fatal(err)
			}
		}
		for name, damage := range damages {
			damaged := s.withState(d, damage)
			again := open(t, damaged, Options{Member: true})
			if term, _ := again.GetUint64([]byte(voteTermKey)); term != votes || again.unreadable(t, 3) != nil || again.damaged != 1 {
				t.Errorf("%s: got term %d and %d reports, want %d and one", name, term, again.damaged, votes)
			}
			if open(t, damaged.Restart(false), Options{Member: true}).damaged > 0 {
				t.Errorf("%s: a start has not mended it", name)
			}
		}
	}
}

// A power cut has undone the first write of the state, and one of its sectors is bad.
func TestNewLogOpensOnABadSector(t *testing.T) {
	name := filepath.Join("x", "log", stateName)
	for offset := 0; offset < 2*slotSize; offset += copySize {
		d := newDisk()
		d.Put(name, make([]byte, 2*slotSize))
		bad := &simdisk.BadDisk{System: d}
		bad.Spoil(name, offset)
		s, err := Open("x", Options{Disk: bad})
		if err != nil {
			t.Fatalf("with a bad sector at %d: %v", offset, err)
		}
		(&testStore{Store: s}).append(t, 1, 3)
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// singleSlot returns the present state without a mirror, when the other slot is lost.
func (s *testStore) singleSlot(t *testing.T) []byte {
	d := newDisk()
	file, _ := d.Open(stateName, os.O_CREATE)
	data, _ := json.Marshal(savedState{Format: format, Segments: s.segments, Stable: s.stable})
	if err := (&stateFile{file: file}).writeSlot(s.state.version, s.state.version, data); err != nil {
		t.Fatal(err)
	}
	return d.Contents()[stateName]
}

func TestUnmirroredStateThatMayLackASegmentIsRefusedAndKept(t *testing.T) {
	for name, c := range map[string]struct {
		before  int
		endFile bool
	}{"the first": {}, "in the same file": {before: 3}, "in a new file": {3, true}} {
		for _, member := range []bool{false, true} {
			d := newDisk()
			s := open(t, d, Options{Member: member})
			if c.before > 0 {
				s.append(t, 1, c.before)
				d = d.Restart(true)
				s = open(t, d, Options{Member: member})
			}
			if c.endFile {
				s.EndFile()
			}
			older := s.singleSlot(t)
			s.append(t, c.before+1, 20)
			d = s.withState(d, func([]byte) []byte { return older })
			before := d.Contents()
			_, err := Open("x", Options{Member: member, Disk: d})
			if !errors.Is(err, ErrDamaged) || !maps.EqualFunc(before, d.Contents(), bytes.Equal) {
				t.Errorf("%s: got %v, want damage and no change of a file", name, err)
			}
		}
	}
}

func TestUnmirroredStateOfANewLogOpens(t *testing.T) {
	d := newDisk()
	s := open(t, d, Options{})
	if open(t, s.withState(d, func([]byte) []byte { return s.singleSlot(t) }), Options{}).damaged > 0 {
		t.Error("its unused slot counts as damage")
	}
}

func TestMissingFilesBesideASnapshotAreDamage(t *testing.T) {
	d := newDisk()
	s := open(t, d, Options{Member: true})
	if err := s.Save(9, func(io.Writer) error { return nil }); err != nil {
		t.Fatal(err)
	}
	without := d.Restart(true)
	without.Remove(s.path(s.relativePath("snapshots", s.Snapshots()[0].ID, descriptionName)))
	again := open(t, without, Options{Member: true})
	if _, _, err := again.Open(s.Snapshots()[0].ID); !errors.Is(err, ErrDamaged) || again.damaged != 1 {
		t.Errorf("without its description got %v and %d reports", err, again.damaged)
	}
	without = d.Restart(true)
	without.Remove(s.path(s.relativePath("log", stateName)))
	if _, err := Open("x", Options{Member: true, Disk: without}); !errors.Is(err, ErrDamaged) {
		t.Errorf("without the vote got %v", err)
	}
}
