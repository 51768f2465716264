package wal

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft-wal/segment"
)

const salvagedEntries = 40

func entryText(index uint64) string {
	return fmt.Sprintf("entry %03d of the log, of some length", index)
}

// writeLog returns the files of a log, closed or as a kill leaves them, and the name of its segment, without the reserved space.
func writeLog(t testing.TB, closed bool, more ...[]byte) (all map[string][]byte, last string) {
	dir := t.TempDir()
	l, err := Open(dir, Options{})
	for i := uint64(1); i <= salvagedEntries && err == nil; i++ {
		_, err = l.Append([]byte(entryText(i)))
	}
	for i := 0; i < len(more) && err == nil; i++ {
		_, err = l.Append(more[i])
	}
	if err != nil {
		t.Fatal(err)
	}
	if closed {
		_ = l.Close()
	} else {
		defer l.Close()
	}
	all = map[string][]byte{}
	names, _ := directory{}.ListDir(filepath.Join(dir, "log"))
	for _, name := range names {
		all[name], _ = os.ReadFile(filepath.Join(dir, "log", name))
		if name != metaName {
			last, all[name] = name, all[name][:(len(bytes.TrimRight(all[name], "\x00"))+7)/8*8]
		}
	}
	return all, last
}

// readBack opens those files with another segment, and counts the entries that are intact and those that are reported as damaged.
func readBack(t *testing.T, all map[string][]byte, name string, content []byte, o Options) (intact, damaged int) {
	t.Helper()
	dir := t.TempDir()
	err := errors.Join(os.Mkdir(filepath.Join(dir, "log"), 0o700),
		os.WriteFile(filepath.Join(dir, "log", metaName), all[metaName], 0o600), os.WriteFile(filepath.Join(dir, "log", name), content, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	l := open(t, dir, o)
	defer l.Close()
	_, last, _ := l.Range()
	for i := uint64(1); i <= last; i++ {
		switch b, err := l.Read(i); {
		case errors.Is(err, ErrDamaged):
			damaged++
		case err != nil || string(b) != entryText(i):
			t.Fatalf("entry %d is %q (%v)", i, b, err)
		default:
			intact++
		}
	}
	return intact, damaged
}

func TestDamageCostsOnlyTheEntriesThatItHits(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	for _, closed := range []bool{true, false} {
		all, name := writeLog(t, closed)
		size := len(all[name]) / salvagedEntries
		end := len(all[name])
		if !closed {
			end -= 5 * size // damage to the last write looks torn
		}
		for try := range 90 {
			content, at, most := bytes.Clone(all[name]), segmentHeader+rnd.IntN(end-segmentHeader), 1
			switch try % 3 {
			case 0:
				clear(content[at:min(at+2*size, len(content))])
				most = 3
			case 1: // the head of a frame
				at = segmentHeader + (at-segmentHeader)/size*size + rnd.IntN(frameHead)
				fallthrough
			default:
				content[at] ^= 1 << rnd.IntN(8)
			}
			o := Options{ReadOnly: try%20 > 0, Lazy: closed && try%7 == 0}
			if intact, damaged := readBack(t, all, name, content, o); intact+damaged != salvagedEntries || damaged > most {
				t.Fatalf("closed %t, try %d at byte %d: got %d intact and %d damaged entries", closed, try, at, intact, damaged)
			}
		}
	}
}

func TestTornWriteIsNoDamageWhateverItHolds(t *testing.T) {
	later, name := writeLog(t, false, []byte(entryText(salvagedEntries+1)), []byte(entryText(salvagedEntries+2)))
	frames := later[name][len(later[name])-200:]
	for padding := range frameHead {
		all, name := writeLog(t, false, append(append(make([]byte, 100+padding), frames...), make([]byte, 100)...))
		if intact, damaged := readBack(t, all, name, all[name][:len(all[name])-60], Options{}); intact != salvagedEntries || damaged > 0 {
			t.Errorf("got %d intact and %d damaged entries, want those before the torn write", intact, damaged)
		}
	}
}

func FuzzFindEntries(f *testing.F) {
	all, name := writeLog(f, true)
	f.Add(all[name][:600])
	f.Add([]byte{segment.FrameEntry, 0, 0, 0, 255, 255, 255, 0})
	f.Fuzz(func(t *testing.T, content []byte) {
		found, _, err := findEntries(bytes.NewReader(content), 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		for i, e := range found {
			if i > 0 && e.Index <= found[i-1].Index || e.Index > uint64(len(content)) {
				t.Fatalf("got the index %d in place %d", e.Index, i)
			}
		}
	})
}
