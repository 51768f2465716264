// Package lastbackup remembers the time of the last backup, for metrics and alerts.
package lastbackup

import (
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const lastBackupFile = "nsqmesh.last-backup"

// LastBackup remembers when the last good backup of the mesh began. The backup tells every node, so the loss of some does not lose it.
type LastBackup struct {
	file files.StateFile[savedBackup]
	now  func() time.Time

	// saving is held during Record, so that the file and last agree.
	saving sleep.Mutex
	last   atomic.Pointer[savedBackup] // nil if there has been none
}

// savedBackup is the content of the file.
type savedBackup struct {
	// Began is on this node's clock.
	Began time.Time `json:"began"`
}

// Load reads the saved time from a data directory.
func Load(disk files.System, dir string, now func() time.Time, log *slog.Logger) *LastBackup {
	b := &LastBackup{now: now, file: files.StateFile[savedBackup]{
		Disk: files.On(disk), Path: filepath.Join(dir, lastBackupFile),
		OnDamage: files.Ignore, Effect: "this node knows of no backup until the next one",
	}}
	if saved, _ := b.file.Load(log); saved.Found {
		b.last.Store(&saved.Value)
	}
	return b
}

// Record notes a backup by its age, because the clock of its machine may differ. If saving fails, it stays in memory.
func (b *LastBackup) Record(age time.Duration) error {
	b.saving.Lock()
	defer b.saving.Unlock()
	saved := &savedBackup{b.now().Add(-age).UTC()}
	b.last.Store(saved)
	return b.file.Save(*saved)
}

// Age returns the time since the last backup began. It is 0 if there has been none, or if the clock has been set back before it.
func (b *LastBackup) Age() time.Duration {
	last := b.last.Load()
	if last == nil {
		return 0
	}
	return max(b.now().Sub(last.Began), 0)
}
