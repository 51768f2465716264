package durable

import (
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// DiskWait describes a publisher that mostly waits for the fsyncs of a local journal, or returns nil.
func (js *Journals) DiskWait() *api.DiskWait {
	for j := range js.local {
		if w := j.LoneWait(); w != nil {
			return &api.DiskWait{Topic: journal.ParseName(w.Stream).Topic, SyncMs: w.Each.Milliseconds()}
		}
	}
	return nil
}
