package sim

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

const (
	sectorSize = 512
	diskSize   = 100 << 30
)

// disk is the disk of one run of a node: a files.Simulated under a real directory. It remembers what was written and not synced. What
// go-diskqueue, bbolt and the catalog's snapshots write themselves survives a power cut as it would a kill. Of that, only
// an append to the catalog's log can fail (catalog.go).
type disk struct {
	files.OS
	drive
	dir      string
	capacity atomic.Int64 // for its journals, while it is a smallDisk

	throttledSync atomic.Int64 // nanoseconds, while it is throttled

	// idleSince is when the disk was throttled or its last throttled sync began, in Unix nanoseconds.
	idleSince atomic.Int64

	erring atomic.Pointer[diskError] // nil except in a sweep of errors

	mu      sync.Mutex
	rng     *rand.Rand
	fault   string   // see the step "disk"
	freed   int64    // bytes that files have given up while the disk is full, and none has taken
	stalled []string // the logs that have had their stall
	trap    *trap
	files   []*fileState
	names   map[string][]nameChange // by directory: those that are not synced
	listed  map[string][]files.Entry
}

// drive is what a disk keeps from one run to the next.
type drive struct {
	size     int64 // in bytes, or 0 if no backlog can fill it; see diskcapacity.go
	scale    int
	syncTime time.Duration // at most
	synced   func(messages []string)
	logged   func(dir string, messages []string) // synced, and in a journal's log

	forbidden string // a directory whose files cannot be opened, if any
}

// fileState is what a disk knows of a file, under whatever name.
type fileState struct {
	identity   fs.FileInfo
	unsynced   map[int64]sector // by offset
	unreadable map[int64]bool
	messages   []string // the names in what was written since the last sync
}

// trap is a crash that waits for a write, a sync or a change of a directory.
type trap struct {
	at     string
	skip   int // of those
	strike func(moment string)
}

// A trap springs just before such a call.
const atWrite, atSync, atName = "write", "sync", "name"

// atSynced is the end of a sync. The data is safe then, and the node has told nobody.
const atSynced = "synced"

// atAny is each of those four.
const atAny = "any"

// atMessage is a sync of messages. A leader has then written an entry that no other node has.
const atMessage = "message"

// sector is what a power cut may leave of a sector that was written.
type sector struct {
	old    []byte // shorter than a sector if the file ended there
	failed bool   // its sync failed. Linux does not try again, so it stays unsafe until it is written again
}

func newDisk(dir string, kind drive, seed uint64) *disk {
	return &disk{dir: dir, drive: kind, rng: rand.New(rand.NewPCG(seed, 0)), names: map[string][]nameChange{}, listed: map[string][]files.Entry{}}
}

var _ files.Simulated = (*disk)(nil)

// Scale implements files.Simulated.
func (d *disk) Scale(n int) int { return n / d.scale }

// Space implements files.Simulated.
func (d *disk) Space() (free, total int64) {
	switch d.currentFault() {
	case smallDisk: // a node reserves half of such a total
		return max(d.capacity.Load()-d.takenBytes(), 0), 2 * smallReserve
	case "full":
		return 0, diskSize
	case "short": // just above half of the reserve, so that only small topics go on
		return tightDiskSize/4 + 2<<10, tightDiskSize
	case "low": // too little for any durable topic
		return tightDiskSize / 10, tightDiskSize
	}
	if d.size > 0 {
		return d.freeBytes(), d.size
	}
	return diskSize / 2, diskSize
}

// stateOf returns the state of the file that has a path now. d.mu is held, or no process runs.
func (d *disk) stateOf(path string) *fileState {
	info, err := os.Stat(path)
	fresh := &fileState{identity: info, unsynced: map[int64]sector{}, unreadable: map[int64]bool{}}
	if err != nil { // it was removed a moment ago
		return fresh
	}
	for _, known := range d.files {
		if os.SameFile(known.identity, info) {
			if info.Size() == 0 { // it is truncated, or has the inode of a file that is gone
				*known = *fresh
			}
			return known
		}
	}
	d.files = append(d.files, fresh)
	return fresh
}

// setTrap replaces the trap, and reports whether there was one that had not sprung.
func (d *disk) setTrap(t *trap) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	unused := d.trap != nil
	d.trap = t
	return unused
}

// spring strikes if the trap waits for this call on a file or directory, and reports whether it did.
func (d *disk) spring(at, path string) bool {
	d.mu.Lock()
	t := d.trap
	inAny := at != atMessage // which is a sync, and would count twice
	if t != nil && (t.at == at || (t.at == atAny && inAny)) {
		t.skip--
	}
	due := t != nil && t.skip < 0
	if due {
		d.trap = nil
	}
	d.mu.Unlock()
	if due {
		t.strike(fmt.Sprintf("at=%s %s", at, strings.TrimPrefix(path, d.dir)))
	}
	return due
}

// fails reports whether the next of the "writes" or "syncs" fails. d.mu is held.
func (d *disk) fails(what string) bool {
	return d.fault == what || (d.fault == "flaky" && d.rng.IntN(10) == 0)
}

// votesFile lies among the files of a log. A stall spares it, so that it meets a leader and not a candidate.
const votesFile = "state"

func (d *disk) nextSyncTime(f *diskFile) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fault == throttled {
		d.idleSince.Store(time.Now().UnixNano())
		return time.Duration(d.throttledSync.Load())
	}
	if log := filepath.Dir(f.path); d.fault == "stall" && filepath.Base(f.path) != votesFile && !slices.Contains(d.stalled, log) {
		invariants.Sometimes("fault: a log stalls once")
		d.stalled = append(d.stalled, log)
		return 1500*time.Millisecond + time.Duration(d.rng.Int64N(int64(2*time.Second)))
	}
	if d.fault == "slow" && d.rng.IntN(4) == 0 {
		invariants.Sometimes("fault: a sync takes seconds")
		return time.Second + time.Duration(d.rng.Int64N(int64(2*time.Second)))
	}
	return time.Duration(d.rng.Int64N(int64(d.syncTime) + 1))
}

func (d *disk) setFault(fault string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault, d.stalled, d.freed = fault, nil, 0
}

func (d *disk) currentFault() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fault
}

func (d *disk) faulty() bool { return d.currentFault() != "" }

// copyTo returns the disk as the next process finds it, in a new directory. After a power cut each sector that was not synced has its old or
// its new content.
func (d *disk) copyTo(dir string, powerCut bool) (*disk, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for { // the lock holds up writes, but libraries may still change files, and the copy has to show one moment
		before := d.listing()
		if next, err := d.copyOnce(dir, powerCut); d.listing() == before {
			d.passNames(next, powerCut)
			return next, err
		}
		must(os.RemoveAll(dir))
	}
}

// listing returns the names, sizes and times of all files.
func (d *disk) listing() string {
	var all strings.Builder
	_ = filepath.Walk(d.dir, func(path string, info fs.FileInfo, err error) error { // it returns no error
		if fmt.Fprintln(&all, path, err); err == nil {
			fmt.Fprintln(&all, info.Size(), info.ModTime().UnixNano())
		}
		return nil
	})
	return all.String()
}

func (d *disk) copyOnce(dir string, powerCut bool) (*disk, error) {
	next := newDisk(dir, d.drive, d.rng.Uint64())
	return next, filepath.WalkDir(d.dir, func(path string, entry fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, d.dir)
		if err == nil && entry.IsDir() {
			return os.MkdirAll(dir+name, 0o700)
		}
		if seeded.Sometimes(loseQueueFiles, 1) && strings.Contains(name, ".diskqueue.") {
			return nil
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		state := d.stateOf(path)
		if powerCut {
			content = d.undoSome(state.unsynced, content, queueFile.MatchString(name))
		}
		err = os.WriteFile(dir+name, content, 0o600)
		copied := next.stateOf(dir + name)
		copied.unreadable = maps.Clone(state.unreadable)
		if !powerCut {
			copied.unsynced = maps.Clone(state.unsynced)
		}
		d.synced(state.messages) // the next process may find them, and need not write them again
		return err
	})
}

// queueFile matches the files that disk queues append to. Their format has no checksum, and relies on a file system that makes a file longer
// only after writing its data, as ext4 and XFS do.
var queueFile = regexp.MustCompile(`\.(diskqueue\.\d+|due)\.dat$`)

// undoSome gives half of the sectors their old content. With inOrder the file ends at the first of them.
func (d *disk) undoSome(unsynced map[int64]sector, content []byte, inOrder bool) []byte {
	for _, offset := range slices.Sorted(maps.Keys(unsynced)) {
		if offset < int64(len(content)) && d.rng.IntN(2) == 0 {
			invariants.Sometimes("fault: a power cut undoes a sector")
			rest, old := content[offset:], unsynced[offset].old
			if inOrder {
				return content[:int(offset)+min(len(old), len(rest))]
			}
			clear(rest[:min(sectorSize, len(rest))])
			copy(rest, old)
		}
	}
	return content
}
