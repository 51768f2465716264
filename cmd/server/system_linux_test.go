package server

import (
	"math"
	"syscall"
	"testing"
)

func TestOnlyADiskThatCountsItsInodesCanLackThem(t *testing.T) {
	for name, test := range map[string]struct {
		files, free uint64
		lacks       bool
	}{
		"too few":  {1000, 10, true},
		"enough":   {1000, 11, false},
		"btrfs":    {0, 0, false},
		"no limit": {1000, math.MaxUint64, false},
	} {
		d := diskFigures{freeInodes: freeInodesOf(&syscall.Statfs_t{Files: test.files, Ffree: test.free})}
		if d.lacksInodesFor(11) != test.lacks {
			t.Errorf("%s: got %v", name, !test.lacks)
		}
	}
}

func TestDirectoriesOfOneFileSystemHaveOneVolumeID(t *testing.T) {
	one, another, elsewhere := volumeID(t.TempDir()), volumeID(t.TempDir()), volumeID("/proc")
	if one == "" || one != another || one == elsewhere {
		t.Errorf("got %q and %q, and %q on another file system", one, another, elsewhere)
	}
}

func TestSizesOfUnusualDisks(t *testing.T) {
	for name, test := range map[string]struct {
		blocks, available uint64
		free, total       int64
	}{
		"a shared folder":  {256, 1, 4096, 1 << 20},
		"a full disk":      {256, 0, 0, 1 << 20},
		"no size":          {0, 0, -1, -1},
		"the largest size": {math.MaxUint64, math.MaxUint64, -1, -1},
		"too many bytes":   {1 << 52, 1 << 52, -1, -1},
	} {
		free, total := spaceOf(&syscall.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: test.blocks, Bavail: test.available})
		if free != test.free || total != test.total {
			t.Errorf("%s: got %d of %d, want %d of %d", name, free, total, test.free, test.total)
		}
	}
}
