//go:build unix

package files

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
)

func addByte(path string) error {
	return Edit(path, func(target string) error {
		old, _ := os.ReadFile(target)
		return Replace(target, append(old, 'x'))
	})
}

func TestEditsAtOnceAndThroughLinksAreAllKept(t *testing.T) {
	dir := t.TempDir()
	file, link, outer := filepath.Join(dir, "file"), filepath.Join(dir, "link"), filepath.Join(t.TempDir(), "outer")
	os.Symlink("file", link)
	os.Symlink(link, outer)
	os.WriteFile(file+".lock", nil, 0o600) // as a killed command leaves it
	if err := addByte(outer); err != nil {
		t.Fatal(err)
	}
	os.Chmod(file, 0o640)
	var edits sync.WaitGroup
	for i := range 12 {
		edits.Go(func() {
			if err := addByte([]string{file, link, outer}[i%3]); err != nil {
				t.Error(err)
			}
		})
	}
	edits.Wait()
	if info, err := os.Stat(file); err != nil || info.Size() != 13 || info.Mode() != 0o640 {
		t.Errorf("got %+v, %v, want 13 bytes and the old mode", info, err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 2 || left[1].Type() != os.ModeSymlink {
		t.Errorf("got %v, want the file and the link", left)
	}
}

func TestALoopOfLinksIsNotEdited(t *testing.T) {
	link := filepath.Join(t.TempDir(), "link")
	os.Symlink("link", link)
	if addByte(link) == nil {
		t.Error("got no error")
	}
}
