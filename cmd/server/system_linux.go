package server

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// committerOf returns a function that makes the file system of dir count all writes in its free space, or nil if it does
// so by itself. btrfs counts them when it commits, every 30 s, and an fsync is no commit.
func committerOf(dir string) func() {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil || uint32(s.Type) != unix.BTRFS_SUPER_MAGIC {
		return nil
	}
	return func() {
		if f, err := os.Open(dir); err == nil {
			_ = unix.Syncfs(int(f.Fd())) // the writers meet the errors of the disk themselves
			_ = f.Close()
		}
	}
}

// isLocalDisk reports whether a directory is on a file system that only one machine can mount. An
// unknown kind may be a share.
func isLocalDisk(dir string) bool {
	const zfs = 0x2fc12fc1
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return false
	}
	switch uint32(s.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, zfs,
		unix.TMPFS_MAGIC, unix.RAMFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		return true
	}
	return false
}

// volumeID returns a name that is equal for all directories on one file system of one machine, also in its
// containers. It is empty if that is unknown.
func volumeID(dir string) string {
	var s syscall.Stat_t
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || syscall.Stat(dir, &s) != nil {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(boot, s.Dev))
	return hex.EncodeToString(sum[:8])
}

// blockSize returns the unit of statfs's counts. Bsize is only the best size for a transfer, which
// is 256 times as much in a folder that Docker Desktop shares.
func blockSize(s *syscall.Statfs_t) int64 {
	return int64(s.Frsize) //nolint:unconvert // not an int64 on every architecture
}
