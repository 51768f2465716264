package server

import (
	"math"
	"syscall"
	"testing"
)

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
