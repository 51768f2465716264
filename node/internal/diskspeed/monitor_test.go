package diskspeed

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// timedDisk stores nothing. It is its own file.
type timedDisk struct {
	files.System
	files.Handle
	syncTime func() time.Duration
}

func (d timedDisk) Open(string, int) (files.Handle, error) { return d, nil }
func (timedDisk) Remove(string) error                      { return nil }
func (timedDisk) WriteAt(b []byte, _ int64) (int, error)   { return len(b), nil }
func (timedDisk) Truncate(int64) error                     { return nil }
func (timedDisk) Close() error                             { return nil }

func (d timedDisk) Sync() error {
	time.Sleep(d.syncTime())
	return nil
}

type testMesh struct {
	other     Speed
	announced []Speed
}

func (m *testMesh) Announce(speed string) { m.announced = append(m.announced, Speed(speed)) }
func (m *testMesh) Speeds() []string      { return []string{string(m.other)} }

// spell is a time in which a disk is slow, or stalls if sync is 0.
type spell struct{ from, to, sync time.Duration }

func syncTimeIn(spells []spell, now time.Duration) time.Duration {
	for _, s := range spells {
		switch {
		case now < s.from || now >= s.to:
		case s.sync == 0:
			return s.to - now
		default:
			return s.sync
		}
	}
	return time.Millisecond
}

func TestMonitorTellsSlowDisksFromOthers(t *testing.T) {
	const s, ms, end = time.Second, time.Millisecond, 5 * time.Minute
	for name, test := range map[string]struct {
		spells []spell
		bytes  int
		idle   bool // after the first write
		other  Speed
		want   []Speed
	}{
		"well":              {},
		"short stalls":      {spells: []spell{{1900 * ms, 5 * s, 0}, {20 * s, 23 * s, 0}}},
		"busy":              {spells: []spell{{0, end, 200 * ms}}, bytes: 4 << 20},
		"busy and slow":     {spells: []spell{{0, end, 500 * ms}}, bytes: 4 << 20, want: []Speed{Slow}},
		"slow for a minute": {spells: []spell{{0, 60 * s, 500 * ms}}, want: []Speed{Slow, Recovering, Usual}},
		"very slow":         {spells: []spell{{0, end, 3 * s}}, want: []Speed{Slow}},
		"slow and idle":     {spells: []spell{{0, end, 500 * ms}}, idle: true, want: []Speed{Slow}},
		"long stalls": {spells: []spell{{s, 21 * s, 0}, {81 * s, 101 * s, 0}},
			want: []Speed{Hung, Slow, Recovering, Hung, Slow, Recovering, Usual}},
		"idle beside a slow one": {idle: true, other: Slow, want: []Speed{Quick}},
		"hardly better":          {spells: []spell{{0, end, 70 * ms}}, other: Slow},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, mesh := time.Now(), &testMesh{other: test.other}
				disk := timedDisk{syncTime: func() time.Duration { return syncTimeIn(test.spells, time.Since(began)) }}
				var log strings.Builder
				m := New(disk, "data", slog.New(slog.NewTextHandler(&log, nil)))
				ctx, cancel := context.WithTimeout(t.Context(), end)
				defer cancel()
				var running sync.WaitGroup
				running.Go(func() { _ = m.Run(ctx, mesh) })
				f, _ := m.Disk().Open("log", os.O_RDWR)
				for b, more := make([]byte, test.bytes), true; more; more = !test.idle && sleep.For(ctx, 200*ms) {
					_, _ = f.WriteAt(b, 0)
					_ = f.Sync()
				}
				running.Wait()
				if got := slices.Compact(mesh.announced); !slices.Equal(got, test.want) {
					t.Errorf("announced %q, want %q", got, test.want)
				}
				if want := slices.Contains(test.want, Slow); strings.Contains(log.String(), "is slow") != want {
					t.Errorf("logged %q, want a warning: %t", &log, want)
				}
			})
		})
	}
}

func TestDisksThatRecoverTogetherAreNeverSlowAndQuick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var worse, better judge
		for i := range 30 {
			time.Sleep(period)
			took := time.Millisecond
			if i < 10 {
				took = slowSync
			}
			a, b := worse.add(reading{syncs: 1, total: took}), better.add(reading{syncs: 1, total: took * 9 / 10})
			if a.IsSlow() && b.IsQuick() {
				t.Fatalf("after %d periods one would hand over to the other", i)
			}
		}
	})
}

func TestMeasuredDiskKeepsTheModeOfAReplacedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, nil, 0o640); err != nil {
		t.Fatal(err)
	}
	before, _ := os.Stat(path)
	if err := files.On(measured(nil, &meter{})).Replace(path, nil); err != nil {
		t.Fatal(err)
	}
	if after, _ := os.Stat(path); after.Mode() != before.Mode() {
		t.Errorf("got the mode %v, want %v", after.Mode(), before.Mode())
	}
}
