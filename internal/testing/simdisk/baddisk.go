package simdisk

import (
	"os"
	"sync"
	"syscall"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// BadDisk is a files.System with sectors that cannot be read, nor written in part. Writing a whole one mends it, as on a real disk.
type BadDisk struct {
	files.System

	// bad is a set whose keys are of the type badSector.
	bad sync.Map
}

type badSector struct {
	path   string
	number int64
}

// Spoil makes the sector at an offset of a file bad.
func (d *BadDisk) Spoil(path string, offset int) {
	d.bad.Store(badSector{path, int64(offset / files.SectorSize)}, true)
}

// Heal makes all sectors readable again, with their old content.
func (d *BadDisk) Heal() { d.bad.Clear() }

// Open implements files.System.
func (d *BadDisk) Open(path string, flags int) (files.Handle, error) {
	f, err := d.System.Open(path, flags)
	if err != nil {
		return nil, err
	}
	return badFile{f, d, path}, nil
}

// Rename implements files.System. The file that it replaces takes its bad sectors along.
func (d *BadDisk) Rename(from, to string) error {
	for sector := range d.bad.Range {
		if sector.(badSector).path == to {
			d.bad.Delete(sector)
		}
	}
	return d.System.Rename(from, to)
}

type badFile struct {
	files.Handle
	disk *BadDisk
	path string
}

func (f badFile) check(offset int64, n int) error {
	for number := offset / files.SectorSize; number*files.SectorSize < offset+int64(n); number++ {
		if _, bad := f.disk.bad.Load(badSector{f.path, number}); bad {
			return &os.PathError{Op: "use", Path: f.path, Err: syscall.EIO}
		}
	}
	return nil
}

func (f badFile) ReadAt(b []byte, offset int64) (int, error) {
	if err := f.check(offset, len(b)); err != nil {
		return 0, err
	}
	return f.Handle.ReadAt(b, offset)
}

// WriteAt heals the bad sectors that it overwrites completely, and fails if it touches any other, as a real disk does.
func (f badFile) WriteAt(b []byte, offset int64) (int, error) {
	for number := (offset + files.SectorSize - 1) / files.SectorSize; (number+1)*files.SectorSize <= offset+int64(len(b)); number++ {
		f.disk.bad.Delete(badSector{f.path, number})
	}
	if err := f.check(offset, len(b)); err != nil {
		return 0, err
	}
	return f.Handle.WriteAt(b, offset)
}
