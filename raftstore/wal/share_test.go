package wal

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

type share struct{ files.System }

func (share) IsShare() bool { return true }

func TestLateWriteOfAnotherMachineSparesTheSuccessorsEntries(t *testing.T) {
	d := newDisk()
	first := open(t, d, Options{})
	first.append(t, 1, 3)
	successor, err := Open("x", Options{Disk: share{d}})
	if err != nil {
		t.Fatal(err)
	}
	defer successor.Close()
	second := &testStore{Store: successor}
	second.append(t, 4, 6)
	if _, err := first.Append(make([]byte, 4*sectorSize)); err != nil {
		t.Fatal(err)
	}
	if lost := second.unreadable(t, 6); len(lost) > 0 {
		t.Errorf("entries %v are lost", lost)
	}
}
