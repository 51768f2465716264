package diskspeed

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// probeFile exists in the data directory while a test write is under way.
const probeFile = "nsqmesh.sync-probe"

// Mesh exchanges the Speed of disks with the nodes that may lead.
type Mesh interface {
	// Announce is called at each change, and after each period while the disk is suspect, because the
	// node's reasons to keep leading come and go.
	Announce(speed string)

	// Speeds returns what the live nodes have announced.
	Speeds() []string
}

// Monitor watches the disk of one node.
type Monitor struct {
	disk  files.Volume
	dir   string
	log   *slog.Logger
	meter meter

	// trouble is nil unless the disk is suspect.
	trouble atomic.Pointer[api.SlowDisk]
}

// New returns a Monitor for the disk with the data directory dir. A nil disk is the real one.
func New(disk files.System, dir string, log *slog.Logger) *Monitor {
	m := &Monitor{dir: dir, log: log}
	m.disk = files.On(measured(disk, &m.meter))
	return m
}

// Disk returns the file system through which the node must write to be measured.
func (m *Monitor) Disk() files.System { return m.disk.System }

// Measure runs and measures a write of a library that opens its files itself.
func (m *Monitor) Measure(write func() error) error {
	defer m.meter.endWrite(m.meter.begin(), 0)
	return write()
}

// Written returns the bytes that were written through Disk so far.
func (m *Monitor) Written() int64 { return m.meter.written.Load() }

// Trouble describes a disk that is slow or hangs, or lately did. It returns nil for any other.
func (m *Monitor) Trouble() *api.SlowDisk { return m.trouble.Load() }

// Run judges the disk after each period, until ctx is done. While this disk or another is in doubt, it
// makes a test write in each period, because a lack of traffic must not pass for health.
func (m *Monitor) Run(ctx context.Context, mesh Mesh) error {
	probeDue := make(chan struct{}, 1)
	var prober sync.WaitGroup
	defer prober.Wait()
	prober.Go(func() {
		for sleep.Until(ctx, probeDue) {
			m.probe()
		}
	})
	var j judge
	for last := Usual; sleep.For(ctx, sleep.ToTick(period)); {
		speed := j.add(m.meter.take())
		compared := slices.Contains(mesh.Speeds(), string(Slow))
		if speed == Quick && !compared {
			speed = Usual // a healthy mesh gossips nothing
		}
		if j.slowInRow > 0 || speed.IsSuspect() || compared {
			sleep.Signal(probeDue)
		}
		m.setTrouble(speed, j.syncTime)
		if speed != last {
			m.logChange(last, speed, j.syncTime)
		}
		if speed != last || speed.IsSuspect() {
			mesh.Announce(string(speed))
		}
		last = speed
	}
	return nil
}

// probe makes a test write. Only its time matters: other writers report the errors of the disk.
func (m *Monitor) probe() {
	path := filepath.Join(m.dir, probeFile)
	if m.disk.Overwrite(path, []byte("x")) == nil {
		_ = m.disk.Sync(path)
	}
	_ = m.disk.Remove(path)
}

func (m *Monitor) setTrouble(speed Speed, syncTime time.Duration) {
	if speed.IsSuspect() {
		m.trouble.Store(&api.SlowDisk{SyncMs: syncTime.Milliseconds(), Hangs: speed == Hung, Recovering: speed == Recovering})
	} else {
		m.trouble.Store(nil)
	}
}

func (m *Monitor) logChange(from, to Speed, syncTime time.Duration) {
	const advice = "if that lasts and most other disks are well, run nsqmesh node drain --stay NODE"
	switch {
	case to == Hung:
		m.log.Warn("the disk of this node hangs; "+advice, "dir", m.dir, "waited", syncTime.Round(time.Second))
	case to == Slow:
		m.log.Warn("the disk of this node is slow; "+advice, "dir", m.dir, "fsync", syncTime.Round(time.Millisecond))
	case from.IsSuspect() && !to.IsSuspect():
		m.log.Info("the disk of this node is no longer slow", "dir", m.dir)
	}
}
