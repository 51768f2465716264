package wal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

func newDisk() *simdisk.Disk { return simdisk.New(rand.New(rand.NewPCG(1, 1))) }

// testStore counts the damage that a store reports.
type testStore struct {
	*Store
	damaged int
}

func open(t testing.TB, d *simdisk.Disk, o Options) *testStore {
	t.Helper()
	s := &testStore{}
	o.Disk, o.FileSize, o.Damaged = d, cmp.Or(o.FileSize, 64<<10), func() { s.damaged++ }
	var err error
	if s.Store, err = Open("x", o); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func entry(i int) string { return fmt.Sprintf("entry %03d %s", i, strings.Repeat("x", 100)) }

func (s *testStore) append(t testing.TB, from, to int) {
	t.Helper()
	for i := from; i <= to; i++ {
		if index, err := s.Append([]byte(entry(i))); err != nil || index != uint64(i) {
			t.Fatalf("got index %d and %v, want %d", index, err, i)
		}
	}
}

// unreadable returns the entries up to last that are damaged.
func (s *testStore) unreadable(t testing.TB, last int) (all []int) {
	t.Helper()
	for i := 1; i <= last; i++ {
		if b, err := s.Read(uint64(i)); errors.Is(err, ErrDamaged) {
			all = append(all, i)
		} else if err != nil || string(b) != entry(i) {
			t.Fatalf("entry %d is %q: %v", i, b, err)
		}
	}
	return all
}

// TestDamageIsReportedAndCostsOnlyWhatItHit changes a bit in each byte of a log in turn, and zeroes each sector. The log was closed, or its
// process was killed a moment after the last write.
func TestDamageIsReportedAndCostsOnlyWhatItHit(t *testing.T) {
	entries, step := 12, 1
	if testing.Short() {
		step = 16
	}
	for _, how := range []string{"closed", "killed", "killed and lazy"} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk()
			s := open(t, d, Options{Lazy: how == "killed and lazy"})
			s.append(t, 1, entries)
			at, _ := s.PlaceOf(uint64(entries))
			if time.Sleep(2 * syncDelay); how == "closed" {
				_ = s.Close()
			}
			try := func(most int, change func(content []byte)) {
				damaged := d.Restart(true)
				damaged.Damage(func(path string, content []byte) bool {
					if filepath.Ext(path) == ".log" {
						change(content)
					}
					return filepath.Ext(path) == ".log"
				})
				s := open(t, damaged, Options{ReadOnly: true})
				if lost := s.unreadable(t, entries); len(lost) == 0 || len(lost) > most || s.damaged != 1 {
					t.Fatalf("%s: lost the entries %v and reported %d damaged parts", how, lost, s.damaged)
				}
			}
			for offset := sectorSize; offset < int(at.Offset)+len(entry(1))+4; offset += step {
				try(1, func(content []byte) { content[offset] ^= 1 << (offset / step % 8) })
				if offset%sectorSize == 0 {
					try(5, func(content []byte) { clear(content[offset : offset+sectorSize]) })
				}
			}
		})
	}
}

func TestLostStateOrFileIsDamage(t *testing.T) {
	d := newDisk()
	s := open(t, d, Options{})
	s.append(t, 1, 3)
	at, _ := s.PlaceOf(1)
	_ = s.Close()
	without := d.Restart(true)
	if _ = without.Remove(s.path(at.File)); len(open(t, without, Options{}).unreadable(t, 3)) != 3 {
		t.Error("the entries of a missing file are not damaged")
	}
	without = d.Restart(true)
	_ = without.Remove(s.path("log/" + stateName))
	if _, err := Open("x", Options{Disk: without}); !errors.Is(err, ErrDamaged) {
		t.Errorf("without the state got %v, want ErrDamaged", err)
	}
}

func TestFailedReadIsNotDamage(t *testing.T) {
	d := newDisk()
	s := open(t, d, Options{})
	s.append(t, 1, 1)
	d.Unreadable.Store(1)
	if _, err := s.Read(1); !errors.Is(err, ErrUnreadable) || errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want ErrUnreadable", err)
	}
	if s.unreadable(t, 1) != nil || s.damaged > 0 {
		t.Error("the entry counts as damaged")
	}
}

func TestIdleMemberKeepsItsLastEntryInMemoryAndChecksItOnDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk()
		s := open(t, d, Options{Member: true})
		s.append(t, 1, 2)
		time.Sleep(2 * syncDelay)
		at, _ := s.PlaceOf(2)
		d.Damage(func(path string, content []byte) bool {
			if filepath.Ext(path) == ".log" {
				content[at.Offset]++
			}
			return filepath.Ext(path) == ".log"
		})
		if s.unreadable(t, 2) != nil {
			t.Error("the last entry was read from the disk")
		}
		s.Check(func(int) bool { return true })
		if s.damaged != 1 {
			t.Errorf("the check found %d damaged entries, want 1", s.damaged)
		}
	})
}

func TestLogOpensOnAFullDiskAfterAKill(t *testing.T) {
	d := newDisk()
	open(t, d, Options{}).append(t, 1, 5)
	d = d.Restart(true)
	d.Full.Store(true)
	s := open(t, d, Options{})
	if _, err := s.Append([]byte("refused")); err == nil || s.unreadable(t, 5) != nil {
		t.Errorf("appending returned %v", err)
	}
	d.Full.Store(false)
	s.append(t, 6, 6)
}

func TestCompactionLeavesFilesToTheirUser(t *testing.T) {
	s := open(t, newDisk(), Options{})
	s.append(t, 1, 999)
	at, _ := s.PlaceOf(1)
	if err := s.Compact(999, 10*(EntryOverhead+frameHead+int64(len(entry(1))+4))); err != nil {
		t.Fatal(err)
	}
	if first, last := s.Range(); first != 990 || last != 999 {
		t.Errorf("the log has the entries %d to %d, want the last ten", first, last)
	}
	r := s.NewReader()
	defer r.Close()
	all, err := s.Files()
	b := make([]byte, len(entry(1)))
	if err := errors.Join(err, r.Read(at, b)); err != nil || len(all) != 3 || all[0].Name != at.File || all[0].Role != Unused || all[2].Role != InLog || string(b) != entry(1) {
		t.Errorf("got the files %+v and %v, and %q at the place of the first entry", all, err, b)
	}
}

func TestEndOfTheLogStaysUntilItIsReplaced(t *testing.T) {
	d := newDisk()
	s := open(t, d, Options{})
	s.append(t, 1, 5)
	other := &raft.Log{Index: 3, Term: 2, Type: raft.LogNoop}
	d.Unsynced.Store(1)
	if s.DeleteRange(3, 5) != nil || s.StoreLog(other) == nil || s.unreadable(t, 5) != nil {
		t.Fatal("a failed write has changed the log")
	}
	if err := s.StoreLog(other); err != nil {
		t.Fatal(err)
	}
	var got raft.Log
	s = open(t, d.Restart(false), Options{})
	if _, last := s.Range(); last != 3 || s.GetLog(3, &got) != nil || got.Term != 2 {
		t.Errorf("the log ends with %d, and entry 3 is %+v", last, got)
	}
}

func TestSnapshotIsCheckedAndAPartialOneIsUnused(t *testing.T) {
	d := newDisk()
	s := open(t, d, Options{})
	err := s.Save(7, func(w io.Writer) error { _, err := io.WriteString(w, "the content"); return err })
	if _, failed := s.Create(raft.SnapshotVersionMax, 9, 1, raft.Configuration{}, 1, nil); err != nil || failed != nil {
		t.Fatal(err, failed)
	}
	for _, flipped := range []string{"", "content", "ConfigurationIndex"} {
		damaged := d.Restart(true)
		if flipped != "" {
			damaged.FlipBit(flipped)
		}
		s := open(t, damaged, Options{})
		var b []byte
		_, content, err := s.Open(s.Snapshots()[0].ID)
		if err == nil {
			b, err = io.ReadAll(content)
		}
		if intact := flipped == ""; (string(b) == "the content") != intact || errors.Is(err, ErrDamaged) == intact || (s.damaged == 0) != intact {
			t.Errorf("with a wrong bit in %q: got %q, %v and %d damaged parts", flipped, b, err, s.damaged)
		}
		all, _ := s.Files()
		if unused := slices.DeleteFunc(all, func(f File) bool { return f.Role != Unused }); len(unused) != 1 || !strings.Contains(unused[0].Name, "1-9-") {
			t.Errorf("got the unused files %+v, want that of the partial snapshot", unused)
		}
	}
}

// FuzzFrames reads any bytes as a segment of either format. It must end, and find only entries that it can read.
func FuzzFrames(f *testing.F) {
	const salt = 0x0101010101010101
	l := &raft.Log{Index: 1, Term: 1, Data: []byte("data")}
	f.Add(append(appendFrameHead(make([]byte, 40), salt, 0, l), l.Data...))
	f.Add(append(make([]byte, legacyHeader), 1, 0, 0, 0, 12, 0, 0, 0, 1, 1, 1, 0, 4, 0, 0, 0, 0, 0, 0, 0))
	f.Fuzz(func(t *testing.T, content []byte) {
		found, _, err := findFrames(&window{file: bytes.NewReader(content)}, &segment{Salt: salt, Open: true})
		legacy, failed := findLegacyFrames(&window{file: bytes.NewReader(content)}, false)
		if err != nil || failed != nil {
			t.Fatal(err, failed)
		}
		for i, one := range slices.Concat(found, legacy) {
			var l raft.Log
			_, ok := decodeFrame(content[one.offset:one.end()], &l)
			if i >= len(found) {
				_, ok = decodeLegacy(content[one.offset:one.end()], &l)
			}
			if !ok || l.Index != one.index || !bytes.HasPrefix(content[int(one.offset)+int(one.head):], l.Data) {
				t.Errorf("found %+v, which reads as %+v", one, l)
			}
		}
	})
}

func TestBadSectorCostsItsEntries(t *testing.T) {
	for name, c := range map[string]struct {
		o       Options
		hit     int
		refused bool
	}{
		"reader":                          {o: Options{ReadOnly: true}, hit: 50},
		"writer":                          {hit: 50},
		"writer that had not synced":      {o: Options{Lazy: true}, hit: 50},
		"member":                          {o: Options{Member: true}, hit: 50},
		"member that cannot know its end": {o: Options{Member: true}, hit: 100, refused: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk()
			first := open(t, d, Options{Member: c.o.Member, Lazy: c.o.Lazy, FileSize: 1 << 20})
			first.append(t, 1, 100)
			hit, _ := first.PlaceOf(uint64(c.hit))
			var want []int
			for i, at := range first.segments[0].entries {
				if sector := hit.Offset / files.SectorSize; int64(at.offset)/files.SectorSize == sector || (at.end()-1)/files.SectorSize == sector {
					want = append(want, i+1)
				}
			}
			bad := &simdisk.BadDisk{System: d.Restart(true)}
			_ = first.Close()
			bad.Spoil(first.path(hit.File), int(hit.Offset))
			c.o.Disk = bad
			s, err := Open("x", c.o)
			if c.refused && errors.Is(err, ErrDamaged) {
				return
			} else if c.refused || err != nil {
				t.Fatalf("%s: got %v", name, err)
			}
			if lost := (&testStore{Store: s}).unreadable(t, 100); !slices.Equal(lost, want) {
				t.Errorf("%s: lost the entries %v, want %v", name, lost, want)
			}
		})
	}
}

func TestMissingFileIsDamageOnlyIfItStaysAwayAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk()
		s := open(t, d, Options{})
		s.append(t, 1, 1)
		at, _ := s.PlaceOf(1)
		want := func(when string, want error) {
			if err := s.NewReader().Read(at, make([]byte, 1)); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", when, err, want)
			}
		}
		_ = d.Rename(s.path(at.File), "away")
		want("at first", ErrUnreadable)

		_ = d.Rename(s.logPath(stateName), "state")
		time.Sleep(time.Hour)
		want("without the directory", ErrUnreadable)
		if _, err := s.CreateData(); err == nil {
			t.Error("a file was created in place of the directory")
		}

		_ = d.Rename("state", s.logPath(stateName))
		want("in the end", ErrDamaged)
	})
}
