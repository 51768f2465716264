package server

import (
	"errors"
	"os"
	"testing"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

func TestRecoveryLeavesWrongDirectoryUntouched(t *testing.T) {
	dir := t.TempDir()
	if _, err := RecoverRaft(dir); !errors.Is(err, raftstore.ErrNothingToRecover) {
		t.Errorf("got %v, want ErrNothingToRecover", err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("the directory has %v, %v, want it empty", files, err)
	}
}
