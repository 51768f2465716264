package diskspace

import (
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// lateDisk is a disk whose free space shows writes only after a commit, as btrfs makes one every 30 s.
//
// The node's own count of its writes never refuses anything: the disk may have counted them, and consumers may have freed
// them. It only causes a commit where it would make a difference, after which the disk's figure decides.
type lateDisk struct {
	// sync makes the disk commit. It flushes the data of other programs too, so it must be rare. It is nil
	// unless the disk is late.
	sync func()

	// written returns the bytes that the node has written since its start.
	written func() int64

	// afterStop is set if the disk may have yet to count what the node's last stop wrote.
	afterStop bool

	// counted is what written was when the last commit began.
	counted atomic.Int64

	// commits counts the commits that have ended.
	commits atomic.Int64

	// committing is held during a commit, so that concurrent callers share one.
	committing sleep.Mutex
}

// SetLate says that the disk reports its free space late. See lateDisk for the arguments. Call it before the disk is used.
func (m *Manager) SetLate(sync func(), written func() int64, afterStop bool) {
	m.late.sync, m.late.written, m.late.afterStop = sync, written, afterStop
}

// uncounted returns the bytes by which the free space of a disk may be too high, or 0 if they are too few to matter.
func (d *lateDisk) uncounted(total int64) int64 {
	if d.sync == nil {
		return 0
	}
	bytes := d.written() - d.counted.Load()
	if d.afterStop && d.commits.Load() == 0 {
		bytes += mostKept(total)
	}
	if bytes <= stateMargin(total)/2 {
		return 0
	}
	return bytes
}

// commit returns after a commit has ended.
func (d *lateDisk) commit() {
	before := d.commits.Load()
	d.committing.Lock()
	defer d.committing.Unlock()
	if d.commits.Load() == before {
		written := d.written()
		d.sync()
		d.counted.Store(written)
		d.commits.Add(1)
	}
}
