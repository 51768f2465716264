package spool

import (
	"errors"
	"syscall"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/files"
)

// syncFailure is a disk on which every sync of a file returns err.
type syncFailure struct {
	files.OS
	err error
}

type unsyncedFile struct {
	files.Handle
	disk *syncFailure
}

func (f unsyncedFile) Sync() error { return f.disk.err }

func (d *syncFailure) Open(path string, flags int) (files.Handle, error) {
	f, err := d.OS.Open(path, flags)
	return unsyncedFile{f, d}, err
}

func TestRetriesAddNoCopiesWhileSyncsFail(t *testing.T) {
	for name, configure := range map[string]func(*Options){
		"after each write":    func(o *Options) { o.SyncEvery = 1 },
		"when a file is full": func(o *Options) { o.MaxBytesPerFile = 1000 },
	} {
		t.Run(name, func(t *testing.T) {
			o, disk := testOptions(t), &syncFailure{err: syscall.EIO}
			o.Disk = disk
			configure(o)
			q, batch := openQueue(t, o, nil), numbered(1, 2)
			batch[1].Body = string(make([]byte, 2000))
			for range 10 {
				if err := q.Put(batch); !errors.Is(err, syscall.EIO) || q.Depth() > 0 {
					t.Fatalf("got %v, with %d messages stored", err, q.Depth())
				}
			}
			disk.err = nil
			putOrFail(t, q, batch)
			wantIDs(t, takeFrom(t, q, 10), 1, 2)
		})
	}
}
