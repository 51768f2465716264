package server

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi"
)

func TestLoneNodeBlocksTheKeyOfACancelledJobBeforeItServesConsumers(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1, func(o *Options) { o.StopGrace = 0 })
		n.mustPost("/policy/set?pattern=jobs", `{"key":"topic","unique":"/id"}`)
		n.mustPost("/pub?topic=jobs", `{"id":"a"}`)
		n.mustPost(pollJobs+"&wait=5s", "")
		n.mustPost("/cancel?topic=jobs&id=a", "")
		n.stop()

		inFlight := int64(0)
		m.beforeRun = func(s *Server) {
			s.opts.Config = func(Options, func([]string)) httpapi.Config { // it is called before the nsqd ports serve
				time.Sleep(time.Second)
				inFlight = s.broker.Stats("jobs", "c")[0].Channels[0].InFlight
				return noConfig{}
			}
		}
		if m.launch(1); inFlight != 1 {
			t.Errorf("%d jobs are in flight when the first consumer can come, want the cancelled one", inFlight)
		}
	})
}
