package durable

import (
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// Holds keeps the states of journals that backups are reading. Its zero value has none.
type Holds struct {
	mu sync.Mutex

	// backups holds what each running backup has pinned, by the backup's id.
	backups map[string]*heldBackup
}

// heldBackup holds the snapshots that this node keeps for one running backup.
type heldBackup struct {
	// surveys holds up to backup.HeldSurveys sets of snapshots, the oldest first.
	surveys []heldSurvey

	// expiry releases them all, unless the backup renews them in time.
	expiry *time.Timer
}

// heldSurvey holds the snapshots that one call of Journals.Hold has pinned, by journal name.
type heldSurvey struct {
	// name is the backup's id, a dot and the id of the listing.
	name string

	journals map[string]*journal.Hold
}

var errNotHeld = errors.New("the node no longer holds that state of its journal")

// Hold returns what Streams does: the logs for a backup, and the replicated journals that this node leads. It also pins
// their present state, so that it stays readable while messages are finished. name is the backup's id, a dot and the id
// of this listing. An empty name pins nothing, and held is false.
func (js *Journals) Hold(name string) (all []backup.Stream, leads []string, held bool) {
	if name == "" || seeded.Sometimes(seeded.BackupUnheld, 1) {
		all, leads = js.Streams()
		return all, leads, false
	}
	s := heldSurvey{name, map[string]*journal.Hold{}}
	for _, j := range js.opened() {
		h := j.Hold()
		if h == nil {
			continue
		}
		s.journals[j.name] = h
		for stream, t := range h.Topics() {
			all = j.appendStream(all, stream, t.Stage(), t.Last(), name)
		}
		if j.replicated() {
			leads = append(leads, j.name)
		}
	}
	js.Holds.add(s)
	return all, leads, true
}

// add keeps one set of pinned journal states for its backup, and releases the oldest set if the backup has too many.
// All are released after backup.HoldTime, unless the backup renews them.
func (h *Holds) add(s heldSurvey) {
	id, _, _ := strings.Cut(s.name, ".")
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.backups == nil {
		h.backups = map[string]*heldBackup{}
	}
	b := h.backups[id]
	if b == nil {
		b = &heldBackup{expiry: time.AfterFunc(backup.HoldTime, func() { h.Release(id) })}
		h.backups[id] = b
	}
	if len(b.surveys) == backup.HeldSurveys {
		b.releaseOldest()
	}
	b.surveys = append(b.surveys, s)
}

func (b *heldBackup) releaseOldest() {
	for _, h := range b.surveys[0].journals {
		h.Release()
	}
	b.surveys = b.surveys[1:]
}

// Renew keeps the holds of a backup for another backup.HoldTime.
func (h *Holds) Renew(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if b := h.backups[id]; b != nil {
		b.expiry.Reset(backup.HoldTime)
	}
}

// Release ends the holds of a backup.
func (h *Holds) Release(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if b := h.backups[id]; b != nil {
		b.expiry.Stop()
		for len(b.surveys) > 0 {
			b.releaseOldest()
		}
		delete(h.backups, id)
	}
}

// find returns the snapshot of a log that Journals.Hold has pinned for a backup, or nil. s.Hold begins with the
// backup's id.
func (h *Holds) find(s backup.Stream) *journal.HeldTopic {
	id, _, _ := strings.Cut(s.Hold, ".")
	h.mu.Lock()
	defer h.mu.Unlock()
	if b := h.backups[id]; b != nil {
		for _, survey := range b.surveys {
			if j := survey.journals[s.Journal]; j != nil && survey.name == s.Hold {
				return j.Topics()[journal.ParseName(s.Name)]
			}
		}
	}
	return nil
}
