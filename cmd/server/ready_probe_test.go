package server

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// frozenDisk takes a minute to refuse a file.
type frozenDisk struct{ files.System }

func (frozenDisk) Open(string, int) (files.Handle, error) {
	time.Sleep(time.Minute)
	return nil, os.ErrDeadlineExceeded
}

func TestProbeShowsAHungDiskWithoutWaitingForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p diskProbe
		go func() { _ = p.check(files.On(frozenDisk{}), "probe") }()
		for _, want := range []bool{true, false} {
			if time.Sleep(40 * time.Second); p.hangs() != want {
				t.Errorf("hangs is %t, want %t", !want, want)
			}
		}
	})
}
