package wal

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

func open(t *testing.T, dir string, o Options) *Log {
	t.Helper()
	o.Log = slog.New(slog.DiscardHandler)
	l, err := Open(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func entries(t *testing.T, l *Log) (all []string) {
	t.Helper()
	first, last, err := l.Range()
	if err != nil {
		t.Fatal(err)
	}
	for i := first; i <= last; i++ {
		entry, err := l.Read(i)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, string(entry))
	}
	return all
}

func TestEntriesOutliveTheProcess(t *testing.T) {
	for _, lazy := range []bool{false, true} {
		t.Run(fmt.Sprintf("lazy=%t", lazy), func(t *testing.T) {
			dir := t.TempDir()
			var want []string
			for range 3 {
				l := open(t, dir, Options{Lazy: lazy, SegmentSize: 4 << 10})
				for range 20 {
					want = append(want, strings.Repeat("x", len(want)*9))
					if _, err := l.Append([]byte(want[len(want)-1])); err != nil {
						t.Fatal(err)
					}
				}
				if err := l.Close(); err != nil {
					t.Fatal(err)
				}
			}
			l := open(t, dir, Options{Lazy: lazy, SegmentSize: 4 << 10})
			if got := entries(t, l); !slices.Equal(got, want) {
				t.Errorf("%d entries, want %d", len(got), len(want))
			}
			if err := l.store.Compact(40); err != nil {
				t.Fatal(err)
			}
			if got := entries(t, l); !slices.Equal(got, want[40:]) {
				t.Errorf("after Compact(40) %d entries, want %d", len(got), len(want[40:]))
			}
		})
	}
}

func TestAFlippedBitIsAnError(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir, Options{})
	for _, s := range []string{"one", "payload", "three"} {
		if _, err := l.Append([]byte(s)); err != nil {
			t.Fatal(err)
		}
	}
	names, err := filepath.Glob(filepath.Join(dir, "log", "*.wal"))
	if err != nil || len(names) != 1 {
		t.Fatal(names, err)
	}
	b, err := os.ReadFile(names[0])
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(names[0], os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("q"), int64(strings.Index(string(b), "payload"))); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Read(2); !errors.Is(err, ErrDamaged) {
		t.Errorf("read a damaged entry: %v", err)
	}
	if b, err := l.Read(3); string(b) != "three" {
		t.Errorf("the entry after it: %q, %v", b, err)
	}
}

func TestAFileOfALaterReleaseStaysAsItIs(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir, Options{})
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	m, err := openMeta(l.store.disk, l.store.dir, l.store.meta.flush)
	if err != nil {
		t.Fatal(err)
	}
	later := m.values
	later.Format++
	if err := errors.Join(m.write(later), m.Close()); err != nil {
		t.Fatal(err)
	}
	before, err := os.ReadFile(filepath.Join(l.store.dir, metaName))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, Options{}); err == nil || !strings.Contains(err.Error(), "later release") {
		t.Errorf("opened a log of a later release: %v", err)
	}
	after, err := os.ReadFile(filepath.Join(l.store.dir, metaName))
	if err != nil || string(before) != string(after) {
		t.Errorf("the file was changed (%v)", err)
	}
}

// TestConfigurationEntryOfEarlierReleasesIsSkipped reads a log that begins as that of a raft group.
func TestConfigurationEntryOfEarlierReleasesIsSkipped(t *testing.T) {
	l := open(t, t.TempDir(), Options{})
	if err := l.store.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: []byte("members")}); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Append([]byte("message")); err != nil {
		t.Fatal(err)
	}
	if first, err := l.Read(1); first != nil || err != nil {
		t.Errorf("the first entry is %q, %v", first, err)
	}
	if got := entries(t, l); !slices.Equal(got, []string{"", "message"}) {
		t.Errorf("the log has %q", got)
	}
}
