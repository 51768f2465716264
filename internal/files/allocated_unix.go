//go:build unix

package files

import (
	"io/fs"
	"syscall"
)

// allocated returns the space that a file takes. That is less than its size if it has holes, and more if space is reserved for it.
func allocated(info fs.FileInfo) int64 {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return stat.Blocks * 512
	}
	return info.Size()
}
