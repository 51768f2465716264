package node

import (
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// tightDisk can still append to files once it is full, but has no room for a new nsqd.dat.
type tightDisk struct {
	files.OS
	isFull atomic.Bool
}

func (d *tightDisk) Rename(from, to string) error {
	if d.isFull.Load() && filepath.Base(to) == "nsqd.dat" {
		return syscall.ENOSPC
	}
	return d.OS.Rename(from, to)
}

func TestUnwrittenMetadataRefusesNothingAfterADelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(tightDisk)
		n := newNodeOn(t, disk, 1, t.TempDir(), nil)
		_, err := n.Channel("t", "c")
		must(t, err)
		must(t, n.broker.Persist())
		disk.isFull.Store(true)
		must(t, n.DeleteChannel(t.Context(), "t", "c"))
		_, err = n.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "t", Set: policy.Policy{"max-depth": "5"}})
		must(t, err)
		_, err = n.Channel("t", "c")
		must(t, err)
	})
}
