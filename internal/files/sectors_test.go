package files

import (
	"io"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

type failsOnce struct {
	io.ReaderAt
	failed bool
}

func (f *failsOnce) ReadAt(b []byte, offset int64) (int, error) {
	if !f.failed {
		f.failed = true
		return 0, syscall.EIO
	}
	return f.ReaderAt.ReadAt(b, offset)
}

func TestWaitingReadSucceedsIfItsSectorRecoversAtOnce(t *testing.T) {
	const content = "abc"
	disk, path := On(nil), filepath.Join(t.TempDir(), "a")
	if err := disk.Overwrite(path, []byte(content)); err != nil {
		t.Fatal(err)
	}
	for size, want := range map[int]error{len(content): nil, len(content) + 1: io.EOF} {
		file := &failsOnce{ReaderAt: strings.NewReader(content)}
		r := SectorReader{Disk: disk, Path: path, File: file, Suspects: new(Suspects), OnSuspect: WaitOnSuspect}
		b := make([]byte, size)
		if n, err := r.ReadAt(b, 0); string(b[:n]) != content || err != want {
			t.Errorf("reading %d bytes: got %q and %v", size, b[:n], err)
		}
	}
}
