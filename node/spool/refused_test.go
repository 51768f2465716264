package spool

import (
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/internal/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// tightDisk stores only the beginning of a large write, and lets readers see that before it fails.
type tightDisk struct{ testdisk.Disk }

type tightFile struct{ files.Handle }

func (d *tightDisk) Open(path string, flags int) (files.Handle, error) {
	h, err := d.Disk.Open(path, flags)
	if err != nil {
		return nil, err
	}
	return tightFile{h}, nil
}

func (f tightFile) WriteAt(b []byte, offset int64) (int, error) {
	const room = 8 << 10
	n, err := f.Handle.WriteAt(b[:min(len(b), room)], offset)
	if err != nil || n == len(b) {
		return n, err
	}
	synctest.Wait()
	return n, syscall.ENOSPC
}

// go-diskqueue reads ahead on its own goroutine, so only some of the refusals meet a read.
func TestRefusedBatchLeavesNoTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.Disk = &tightDisk{}
		q, random := openQueue(t, o, nil), rand.New(rand.NewPCG(1, 1))
		put := func(first message.ID, n int) error {
			batch := numbered(first, n)
			for i := range batch {
				batch[i].Body = strings.Repeat("x", 500+random.IntN(1000))
			}
			return q.Put(batch)
		}
		succeed(t, put(1, 1))
		for id := message.ID(1); id < 1000; id++ {
			succeed(t, put(id+1, 1))
			wantIDs(t, takeFrom(t, q, 1), id)
			if random.IntN(2) == 0 && put(1_000_000, 2*shortPut) == nil {
				t.Fatal("the disk has taken a large batch")
			}
		}
	})
}
