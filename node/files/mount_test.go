package files

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
)

// brokenDisk fails every sync.
type brokenDisk struct{ Disk }

type brokenFile struct{ File }

func (brokenDisk) Through(_ string, f File) File { return brokenFile{f} }
func (brokenFile) Sync() error                   { return syscall.EIO }

func TestAMountedDiskIsUnderItsDirectoryOnly(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	unmount := Mount(dir, brokenDisk{})
	if err := Replace(filepath.Join(dir, "a"), nil); !errors.Is(err, syscall.EIO) {
		t.Errorf("on the mounted disk: %v, want its error", err)
	}
	if err := Replace(filepath.Join(other, "a"), nil); err != nil {
		t.Errorf("beside it: %v", err)
	}
	unmount()
	if err := Replace(filepath.Join(dir, "a"), nil); err != nil {
		t.Errorf("after unmount: %v", err)
	}
}
