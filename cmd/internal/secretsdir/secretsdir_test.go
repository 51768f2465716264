//go:build unix

package secretsdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

func newFolder(t *testing.T) (dir string, paths []string) {
	dir = filepath.Join(t.TempDir(), "etc", "nsqmesh")
	if err := Create(dir); err != nil {
		t.Fatal(err)
	}
	for _, name := range Names {
		paths = append(paths, filepath.Join(dir, name))
	}
	return dir, paths
}

func TestOnlyTheAuthoritysCertificateIsPublic(t *testing.T) {
	dir, paths := newFolder(t)
	if entries, _ := os.ReadDir(dir); len(entries) != len(Names) {
		t.Errorf("the folder has %v", entries)
	}
	for _, path := range paths {
		if exposed := files.Exposed(path); exposed != (filepath.Base(path) == Authorities) {
			t.Errorf("%s is exposed: %v", path, exposed)
		}
	}
}

func TestCreateOverwritesNothing(t *testing.T) {
	for _, name := range Names {
		dir := t.TempDir()
		os.WriteFile(filepath.Join(dir, name), []byte("mine"), 0o600)
		err := Create(dir)
		text, _ := os.ReadFile(filepath.Join(dir, name))
		if entries, _ := os.ReadDir(dir); err == nil || !strings.Contains(err.Error(), name+" exists") || string(text) != "mine" || len(entries) != 1 {
			t.Errorf("beside %s: got %v, and the folder has %v", name, err, entries)
		}
	}
}

func TestOnlyOneOfTwoCommandsCreatesTheSecrets(t *testing.T) {
	dir := t.TempDir()
	var succeeded atomic.Int32
	var both sync.WaitGroup
	for range 2 {
		both.Go(func() {
			if Create(dir) == nil {
				succeeded.Add(1)
			}
		})
	}
	both.Wait()
	if entries, _ := os.ReadDir(dir); succeeded.Load() != 1 || len(entries) != len(Names) {
		t.Errorf("%d succeeded, and the folder has %v", succeeded.Load(), entries)
	}
}

func TestAFailedCreateLeavesOnlyWhatWasThere(t *testing.T) {
	full := errors.New("the disk is full")
	for _, below := range []string{".", "etc/nsqmesh"} {
		top, writes := t.TempDir(), 0
		os.WriteFile(filepath.Join(top, "nsqmesh.toml"), nil, 0o600)
		err := create(filepath.Join(top, below), func(path string, content []byte) error {
			if writes++; writes == 3 {
				return full
			}
			return files.Replace(path, content)
		})
		if entries, _ := os.ReadDir(top); !errors.Is(err, full) || len(entries) != 1 {
			t.Errorf("in %s: got %v, and %v is left", below, err, entries)
		}
	}
}

func TestCheckNamesWhatAFolderLacks(t *testing.T) {
	dir, paths := newFolder(t)
	os.Remove(filepath.Join(dir, Users))
	os.Truncate(filepath.Join(dir, AuthorityKey), 0)
	if err := Check(dir, paths...); err == nil || !strings.Contains(err.Error(), "missing or empty: users, ca.key") || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v", err)
	}
	if err := Check(dir, filepath.Join(dir, GossipKeys), "/elsewhere/users"); err != nil {
		t.Errorf("a file that is not in use counts: %v", err)
	}
	os.RemoveAll(dir)
	if err := Check(dir, paths...); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "nsqmesh init "+dir) {
		t.Errorf("without the folder: %v", err)
	}
}

func TestCheckAdvisesChownForAnUnreadableFolder(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root reads everything")
	}
	dir, paths := newFolder(t)
	os.Chmod(dir, 0)
	defer os.Chmod(dir, 0o700)
	if err := Check(dir, paths...); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "chown -R") {
		t.Errorf("got %v", err)
	}
}
