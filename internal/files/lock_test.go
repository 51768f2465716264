package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestLockExcludesAllButOtherReaders(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	os.WriteFile(path, nil, 0o600)
	for _, first := range []int{os.O_RDWR, os.O_RDONLY} {
		for _, second := range []int{os.O_RDWR, os.O_RDONLY} {
			held, err := TryLock(path, first)
			if err != nil {
				t.Fatal(err)
			}
			other, err := TryLock(path, second)
			if err == nil {
				other.Unlock()
			}
			if shares := first == os.O_RDONLY && second == os.O_RDONLY; shares != (err == nil) || shares == (err == ErrLocked) {
				t.Errorf("flags %d beside %d: %v", second, first, err)
			}
			held.Unlock()
		}
	}
}

func TestDeniedLockIsTakenUnlessAllAreDenied(t *testing.T) {
	unreadable := &fs.PathError{Op: "open", Err: syscall.EACCES}
	for name, c := range map[string]struct {
		file         string
		ofOld, ofNew error
		wants        error
	}{
		"SMB":                        {"lock", syscall.EACCES, nil, ErrLocked},
		"SMB without room for files": {"missing/lock", syscall.EACCES, nil, ErrLocked},
		"a volume that denies all":   {"lock", syscall.EACCES, syscall.EACCES, syscall.EACCES},
		"another user's file":        {"lock", unreadable, nil, unreadable},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, c.file)
		_, err := tryLockBy(func(asked string, flags int) (*Lock, error) {
			switch {
			case asked == path:
				return nil, c.ofOld
			case c.ofNew != nil:
				return nil, c.ofNew
			}
			return lockFile(asked, flags)
		}, path, os.O_RDWR)
		if left, _ := os.ReadDir(dir); !errors.Is(err, c.wants) || len(left) > 0 {
			t.Errorf("%s: got %v and the files %v, want %v", name, err, left, c.wants)
		}
	}
}
