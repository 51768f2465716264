package files

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/timing"
)

var syncTimes timing.Histogram

// SyncTimes returns how long this process has waited for each sync of a file of OS.
func SyncTimes() timing.Reading { return syncTimes.Read() }

func (h handle) Sync() error {
	began := time.Now()
	err := syncData(h.File)
	syncTimes.Add(time.Since(began))
	return err
}
