package server

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// probeEvery is how long the result of a test write to the data directory is cached.
const probeEvery = time.Second

// readiness tracks whether the node should get clients, for orchestrators and load balancers.
type readiness struct {
	// started, joined and stopping are each set for good: when the node serves clients, when
	// firstSync has let messages flow, and when the stop begins.
	started, joined, stopping atomic.Bool

	// refused is set while the mesh keeps this node out, because a live node has its name or id.
	refused atomic.Bool

	probe diskProbe
}

// notReady returns why the node is not ready, or nothing if it is.
func (s *Server) notReady() (all []string) {
	var absent error // until the node has reached its mesh, it serves but is not ready
	if s.hasOthers {
		absent = s.mesh.Arrived()
	}
	switch {
	case s.ready.stopping.Load():
		all = append(all, "stopping")
	case !s.ready.started.Load():
		all = append(all, "starting")
	case absent != nil:
		all = append(all, absent.Error())
	case s.hasOthers && !s.ready.joined.Load():
		all = append(all, "has not yet heard from the mesh")
	case s.node.Replication.CatchingUp():
		all = append(all, "replicas are catching up")
	}
	if s.ready.refused.Load() {
		all = append(all, "not let into the mesh: another live node has this name or id")
	}
	if s.drainer.Draining() {
		all = append(all, "draining")
	}
	err := ignoreDiskFull(s.broker.RecentHealth())
	if err == nil {
		err = ignoreDiskFull(s.ready.probe.check(files.On(s.volume), s.file("nsqmesh.probe")))
	}
	if err != nil {
		all = append(all, "the disk: "+err.Error())
	}
	return all
}

// ignoreDiskFull returns nil for the error of a full disk. Such a node must stay ready, because only consumers and
// operators can free the space. It forwards publishes meanwhile.
func ignoreDiskFull(err error) error {
	if files.NoSpace(err) || errors.Is(err, journal.ErrFull) {
		return nil
	}
	return err
}

// diskProbe finds out whether a file can be written.
type diskProbe struct {
	mu sync.Mutex

	// at and err are the time and the result of the last test write. mu guards them, and is held
	// during the write.
	at  time.Time
	err error

	// began is when the current test write began, or nil if there is none.
	began atomic.Pointer[time.Time]
}

// hangs reports whether check would have to wait for a disk that does not answer.
func (p *diskProbe) hangs() bool {
	began := p.began.Load()
	return began != nil && time.Since(*began) > probeEvery
}

// check returns the result of a test write to the data directory, which it repeats at most once per probeEvery.
func (p *diskProbe) check(disk files.Volume, file string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.at) >= probeEvery {
		p.began.Store(new(time.Now()))
		defer p.began.Store(nil)
		if p.err = disk.Overwrite(file, []byte("x")); p.err == nil {
			p.err = disk.Remove(file)
		}
		p.at = time.Now()
	}
	return p.err
}
