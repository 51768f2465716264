//go:build unix

package server

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

func TestHiddenDataDirectoryFailsLikeADisk(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	marker := filepath.Join(path, dataMarker)
	if err := errors.Join(os.Mkdir(path, 0o700), os.WriteFile(marker, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	dir, err := os.OpenRoot(path)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	disk, file := files.On(anchoredDisk{dir: dir}), filepath.Join(path, "file")
	wantHidden := func(hidden bool, setupErr error) {
		t.Helper()
		if setupErr != nil {
			t.Fatal(setupErr)
		}
		_, read := disk.ReadFile(file)
		_, stat := disk.Stat(file)
		_, list := disk.List(path)
		for i, err := range []error{read, stat, list, disk.Overwrite(file, nil), disk.Replace(file, nil), disk.Remove(file), disk.MakeDir(file + "s")} {
			if errors.Is(err, errDataHidden) != hidden {
				t.Errorf("operation %d returns %v", i, err)
			}
		}
	}
	wantHidden(true, os.Rename(path, path+".away"))
	wantHidden(true, os.Mkdir(path, 0o700))
	wantHidden(false, errors.Join(os.Remove(path), os.Rename(path+".away", path)))
	wantHidden(false, os.Remove(marker))
}
