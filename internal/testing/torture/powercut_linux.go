package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"syscall"
)

// unsynced records the old content for each write to a file since its last fsync, so that a power cut can undo the writes.
type unsynced struct {
	mu     sync.Mutex
	file   *os.File // open until the file is removed, so that no other one gets its inode
	before []overwritten
}

// overwritten is the part of a file that a write or a truncation has replaced.
type overwritten struct {
	at, size int64 // size of the whole file
	data     []byte
}

// unsynced returns the undo record of an open file, whatever its name is now, or nil if the power is never cut.
func (f *diskFile) unsynced() *unsynced {
	d := f.disk
	fd, ok := f.LoopbackFile.PassthroughFd()
	var s syscall.Stat_t
	if !d.cuts || !ok || syscall.Fstat(fd, &s) != nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[s.Ino] == nil {
		file, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), os.O_RDWR, 0)
		if err != nil {
			return nil
		}
		d.files[s.Ino] = &unsynced{file: file}
	}
	return d.files[s.Ino]
}

// change saves n bytes of the file from offset at, or all up to the end if n is negative, and then calls do to change them.
func (f *diskFile) change(at int64, n int, do func() syscall.Errno) syscall.Errno {
	u := f.unsynced()
	if u == nil {
		return do()
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	info, err := u.file.Stat()
	if errors.Is(err, os.ErrClosed) {
		return do()
	}
	if err != nil {
		return syscall.EIO
	}
	if n < 0 {
		n = int(max(0, info.Size()-at))
	}
	data := make([]byte, n)
	n, err = u.file.ReadAt(data, at)
	if err != nil && !errors.Is(err, io.EOF) {
		return syscall.EIO
	}
	u.before = append(u.before, overwritten{at, info.Size(), data[:n]})
	return do()
}

func (f *diskFile) sync(do func() syscall.Errno) syscall.Errno {
	u := f.unsynced()
	if u == nil {
		return do()
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	errno := do()
	if errno == 0 {
		u.before = nil
	}
	return errno
}

// release closes removed files, which would otherwise fill the disk.
func (d *disk) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for inode, u := range d.files {
		u.mu.Lock()
		if info, err := u.file.Stat(); err == nil && info.Sys().(*syscall.Stat_t).Nlink == 0 {
			_ = u.file.Close()
			delete(d.files, inode)
		}
		u.mu.Unlock()
	}
}

// cutPower undoes a random number of the newest writes to every file, at most those since its last fsync.
func (d *disk) cutPower(rng *rand.Rand) (lost int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, u := range d.files {
		u.mu.Lock()
		for keep := rng.IntN(len(u.before) + 1); len(u.before) > keep && err == nil; lost++ {
			last := u.before[len(u.before)-1]
			if _, err = u.file.WriteAt(last.data, last.at); err == nil {
				err = u.file.Truncate(last.size)
			}
			u.before = u.before[:len(u.before)-1]
		}
		u.before = nil
		u.mu.Unlock()
	}
	return lost, err
}
