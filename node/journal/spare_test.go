package journal

import (
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

// smallDisk is a disk with a capacity, and its maintainer.
type smallDisk struct {
	*simdisk.Disk
	soleUser
	capacity atomic.Int64
}

func (d *smallDisk) Free() int64   { return d.capacity.Load() - int64(d.Size()) }
func (d *smallDisk) HasRoom() bool { return d.Free() > 1<<20 }
func (d *smallDisk) fillUp()       { d.capacity.Store(int64(d.Size())) }

func (d *smallDisk) Open(path string, flags int) (files.Handle, error) {
	f, err := d.Disk.Open(path, flags)
	if err != nil {
		return nil, err
	}
	return smallFile{f, d, path}, nil
}

type smallFile struct {
	files.Handle
	disk *smallDisk
	path string
}

func (f smallFile) fits(end int64) bool {
	now, _ := files.On(f.disk).Stat(f.path)
	return end-now.Size <= max(f.disk.Free(), 0)
}

func (f smallFile) WriteAt(b []byte, at int64) (int, error) {
	if !f.fits(at + int64(len(b))) {
		return 0, syscall.ENOSPC
	}
	return f.Handle.WriteAt(b, at)
}

func (f smallFile) Reserve(at, length int64) error {
	if !f.fits(at + length) {
		return syscall.ENOSPC
	}
	return f.Handle.Reserve(at, length)
}

func TestDiskWithoutAFreeByteCanBeEmptiedAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &smallDisk{Disk: newDisk(1), soleUser: soleUser{&Options{}}}
		disk.capacity.Store(1 << 30)
		o := Options{Disk: disk, Space: disk, fileBytes: 1 << 20}
		j := open(t, "journal", o)
		topic, _ := orders(t, j)
		fill(t, topic, 0, 60)
		time.Sleep(time.Minute)
		must(t, j.replica.files.EndFile())
		must(t, j.Close())
		disk.fillUp()

		j = open(t, "journal", o)
		topic, c := orders(t, j)
		var left []string
		for n := 1; c.cursor.Depth() > 0; n++ { // without a pause, in which the maintainer would free space already
			taken, err := c.cursor.Take(1)
			must(t, err)
			if n%5 == 0 { // so that every file has to be copied
				left = append(left, taken[0].Body)
			} else {
				c.cursor.Finish(taken[0].ID)
			}
		}
		must(t, j.Flush())
		disk.fillUp()
		time.Sleep(time.Minute)
		if free, failures := disk.Free(), j.Stats().Failures; free < 4<<20 || failures > 0 {
			t.Errorf("%d bytes are free, after %d failures", free, failures)
		}
		publish(t, topic, "new")
		must(t, j.Close())

		_, c = orders(t, open(t, "journal", o))
		if got := finishAllBut(t, c.cursor, 1); !slices.Equal(got, append(left, "new")) {
			t.Errorf("got %d messages, want %d", len(got), len(left)+1)
		}
	})
}
