package commands

import (
	"bytes"
	"errors"
	"syscall"
	"testing"
)

// unsyncedFile holds what was written since the last sync.
type unsyncedFile struct {
	bytes.Buffer
	syncs int
	err   error
}

func (f *unsyncedFile) Sync() error {
	f.Reset()
	f.syncs++
	return f.err
}

func TestBackupIsSyncedInSteps(t *testing.T) {
	file := &unsyncedFile{}
	w, part := &syncingWriter{file: file}, make([]byte, maxUnsynced/4)
	for range 11 {
		if _, err := w.Write(part); err != nil || file.Len() > maxUnsynced {
			t.Fatalf("%d bytes are not synced: %v", file.Len(), err)
		}
	}
	if file.syncs != 2 {
		t.Errorf("got %d syncs, want 2", file.syncs)
	}
	file.err = syscall.EIO // Linux reports it once, so the last sync would succeed
	if _, err := w.Write(part); !errors.Is(err, file.err) {
		t.Errorf("got %v from a failed sync", err)
	}
}
