package registry

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

func TestSavesChangeNothingAboutHowANodeHasEnded(t *testing.T) {
	r, disk := onTestDisk(t)
	seenAfterItsEnd := func() *document {
		other := newTest(2)
		pull(t, other, r)
		d := other.docs.all[r.ID()]
		other.docs.setAlive(d, false)
		return d
	}
	succeed(t, r.Persist())
	disk.Fail(testdisk.Write, "*")
	createTopic(r, "t")
	if r.Persist() == nil {
		t.Fatal("the disk works")
	}
	if left, _ := seenAfterItsEnd().left(); left {
		t.Error("a crash after a failed save counts as a clean stop")
	}
	r.SetLeft(true)
	if !seenAfterItsEnd().hasFailedToSave(key(kindCreate, "t")) {
		t.Error("the stop hides that a save has failed")
	}
	disk.Mend()
	succeed(t, r.Persist())
	if !seenAfterItsEnd().leftEmpty() {
		t.Error("a save during the stop hides the stop")
	}
}
