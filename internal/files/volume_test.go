package files

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// unsyncedDisk fails every sync of a file.
type unsyncedDisk struct{ System }

type unsyncedFile struct{ Handle }

func (unsyncedFile) Sync() error { return syscall.EIO }

func (d unsyncedDisk) Open(path string, flags int) (Handle, error) {
	f, err := d.System.Open(path, flags)
	return unsyncedFile{f}, err
}

func TestFailedReplaceLeavesOnlyTheOldFile(t *testing.T) {
	dir, disk := t.TempDir(), On(unsyncedDisk{OS{}})
	path := filepath.Join(dir, "a")
	if err := errors.Join(disk.Append(path, []byte("ol")), disk.Append(path, []byte("d"))); err != nil {
		t.Fatal(err)
	}
	err := disk.Replace(path, []byte("new"))
	if got, _ := disk.ReadFile(path); !errors.Is(err, syscall.EIO) || string(got) != "old" || disk.DirSize(dir) != 3 {
		t.Errorf("got %v, the content %q and %d bytes of files", err, got, disk.DirSize(dir))
	}
}

func TestRemoveAllFollowsNoLink(t *testing.T) {
	disk, dir, other := On(nil), filepath.Join(t.TempDir(), "a"), t.TempDir()
	inner := filepath.Join(dir, "b")
	if err := errors.Join(disk.MakeDir(inner), disk.Overwrite(filepath.Join(other, "kept"), []byte("x"))); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Symlink(other, filepath.Join(inner, "link")), os.Symlink("gone", filepath.Join(inner, "dangling"))); err != nil {
		t.Skip(err)
	}
	err := errors.Join(disk.RemoveAll(dir), disk.RemoveAll(dir))
	if _, gone := disk.Stat(dir); err != nil || gone == nil || disk.DirSize(other) != 1 {
		t.Errorf("got %v and %v, and %d bytes behind the link", err, gone, disk.DirSize(other))
	}
}
