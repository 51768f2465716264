package users

import (
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	ledgerFile   = "nsqmesh.mesh-users"
	ledgerFormat = 1
)

type savedLedger struct {
	Format  int      `json:"format"`
	Records []record `json:"records"`
}

func ledgerFileIn(disk files.Volume, dir string) files.StateFile[savedLedger] {
	return files.StateFile[savedLedger]{
		Disk: disk, Path: filepath.Join(dir, ledgerFile), Format: ledgerFormat,
		OnDamage: files.Rebuild, Effect: "this node takes the users of the mesh from other nodes",
	}
}

// ledger holds this node's copy of the records, keeps them in force and saves them. Without any it has no file.
type ledger struct {
	file     files.StateFile[savedLedger]
	inForce  *access.Users
	announce func(digest string)
	log      *slog.Logger

	mu      sleep.Mutex // held while the file is written
	records map[string]record
	unsaved error // why the file is behind
}

// load reads the file. A damaged one stays until other nodes have sent the records.
func (l *ledger) load() error {
	saved, err := l.file.Load(l.log)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mergeInMemory(saved.Value.Records)
	return nil
}

func (l *ledger) get(name string) record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.records[name]
}

func (l *ledger) all() []record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sorted()
}

// sorted returns the records by name. The caller holds l.mu.
func (l *ledger) sorted() (all []record) {
	for _, name := range slices.Sorted(maps.Keys(l.records)) {
		all = append(all, l.records[name])
	}
	return all
}

func (l *ledger) edit(name string, next func(record) (record, error)) (record, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r, err := next(l.records[name])
	if err != nil {
		return r, err
	}
	l.mergeInMemory([]record{r})
	l.save()
	return r, nil
}

// merge adopts and saves the user records that are newer than this node's. They are in force even if the disk fails.
func (l *ledger) merge(records ...record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	changed := l.mergeInMemory(records)
	if changed {
		l.save()
	}
}

// flush writes the file if that has failed before.
func (l *ledger) flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unsaved != nil {
		l.save()
	}
	return l.unsaved
}

// mergeInMemory adopts the user records that are newer than this node's, and puts their accounts in force. It announces
// a hash of all records, by which other nodes notice that they differ. The caller holds l.mu.
func (l *ledger) mergeInMemory(records []record) (changed bool) {
	for _, r := range records {
		if access.ValidName(r.Name) && r.beats(l.records[r.Name]) {
			l.records[r.Name], changed = r, true
		}
	}
	if !changed {
		return false
	}
	accounts, digest := map[string]*access.Account{}, sha256.New()
	for _, r := range l.sorted() {
		digest.Write(r.text())
		accounts[r.Name] = nil // marks a removed user
		if r.exists() {
			accounts[r.Name], _ = r.account() // nil, so no login, if a grant is known only to a later release
		}
	}
	l.inForce.SetMesh(accounts)
	l.announce(hex.EncodeToString(digest.Sum(nil)[:16]))
	return true
}

// save needs l.mu. It keeps a failure in l.unsaved, so that flush tries again.
func (l *ledger) save() {
	err := l.file.Save(savedLedger{ledgerFormat, l.sorted()})
	if err != nil && l.unsaved == nil {
		l.log.Error("failed to save the users of the mesh, retrying", "file", l.file.Path, "err", err)
	}
	l.unsaved = err
}
