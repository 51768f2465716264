package queue

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace/overflow"
)

type failedJournals struct{ Journals }

func (failedJournals) Err() error { return testdisk.Err }

func TestHealthReportsEachKindOfTrouble(t *testing.T) {
	for _, room := range []overflow.Room{nil, new(testRoom)} {
		b := New(Options{Overflow: room, Journals: failedJournals{}})
		wantError(t, b.Health(), testdisk.Err)
		wantError(t, b.RecentHealth(), testdisk.Err)
	}
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		room.full.Store(true)
		wantError(t, s.Health(), errNoRoom)
		room.full.Store(false)
		s.options.health.Failed(testdisk.Err)
		wantError(t, s.RecentHealth(), testdisk.Err)
		time.Sleep(time.Minute)
		wantError(t, s.Health(), testdisk.Err) // that another file can be written says nothing about it
	})
}

func TestFullDiskIsTriedWithARealFileAndNotTooOften(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		probe := filepath.Join(s.options.DataPath, "nsqmesh.space-probe")
		s.options.health.Failed(syscall.ENOSPC)
		room.full.Store(true)
		time.Sleep(time.Minute)
		wantError(t, s.Health(), syscall.ENOSPC) // too little is free to try

		room.full.Store(false)
		s.disk.Fail(testdisk.Write, filepath.Base(probe))
		wantError(t, s.Health(), syscall.ENOSPC)
		var written int64
		s.disk.Before(func(op testdisk.Op, _ string) error {
			if info, err := os.Stat(probe); op == testdisk.Remove && err == nil {
				written = info.Size()
			}
			return nil
		})
		wantError(t, s.Health(), syscall.ENOSPC) // it has just been tried

		time.Sleep(time.Minute)
		succeed(t, s.Health())
		if written != room.FileSize() {
			t.Errorf("a file of %d bytes was written and removed, want %d", written, room.FileSize())
		}
	})
}
