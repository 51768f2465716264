package users

import (
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/access"
)

const (
	storeFile   = "nsqmesh.mesh-users"
	storeFormat = 1
)

// savedRecords is the content of the store's file.
type savedRecords struct {
	Format  int      `json:"format"`
	Records []record `json:"records"`
}

func storeFileIn(disk files.Volume, dir string) files.StateFile[savedRecords] {
	return files.StateFile[savedRecords]{
		Disk: disk, Path: filepath.Join(dir, storeFile), Format: storeFormat,
		OnDamage: files.Rebuild, Effect: "this node takes the users of the mesh from other nodes",
	}
}

// store holds this node's copy of the records, keeps them in force and saves them. Without any it has no file.
type store struct {
	file files.StateFile[savedRecords]

	// inForce is the node's list of users, which gets the accounts after each change.
	inForce *access.Users

	// announce gossips a digest of all records, by which other nodes notice that theirs differ.
	announce func(digest string)

	log *slog.Logger

	// mu guards the fields below, and is held while the file is written.
	mu sleep.Mutex

	records map[string]record

	// unsaved is the error of the last save, or nil if the file is up to date.
	unsaved error
}

// load reads the file. A damaged one stays until other nodes have sent the records.
func (s *store) load() error {
	saved, err := s.file.Load(s.log)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mergeInMemory(saved.Value.Records)
	return nil
}

func (s *store) get(name string) record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records[name]
}

func (s *store) all() []record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sorted()
}

// sorted returns the records by name. The caller holds s.mu.
func (s *store) sorted() (all []record) {
	for _, name := range slices.Sorted(maps.Keys(s.records)) {
		all = append(all, s.records[name])
	}
	return all
}

// edit replaces the record of a name by the one that next derives from it, puts that in force and saves it.
func (s *store) edit(name string, next func(record) (record, error)) (record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, err := next(s.records[name])
	if err != nil {
		return r, err
	}
	s.mergeInMemory([]record{r})
	s.save()
	return r, nil
}

// merge adopts and saves the user records that are newer than this node's. They are in force even if the disk fails.
func (s *store) merge(records ...record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.mergeInMemory(records)
	if changed {
		s.save()
	}
}

// flush writes the file if that has failed before.
func (s *store) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsaved != nil {
		s.save()
	}
	return s.unsaved
}

// mergeInMemory adopts the user records that are newer than this node's, and puts their accounts in force. It announces
// a hash of all records, by which other nodes notice that they differ. The caller holds s.mu.
func (s *store) mergeInMemory(records []record) (changed bool) {
	for _, r := range records {
		if access.ValidName(r.Name) && r.beats(s.records[r.Name]) {
			s.records[r.Name], changed = r, true
		}
	}
	if !changed {
		return false
	}
	accounts, digest := map[string]*access.Account{}, sha256.New()
	for _, r := range s.sorted() {
		digest.Write(r.text())
		accounts[r.Name] = nil // marks a removed user
		if r.exists() {
			accounts[r.Name], _ = r.account() // nil, so no login, if a grant is known only to a later release
		}
	}
	s.inForce.SetMesh(accounts)
	s.announce(hex.EncodeToString(digest.Sum(nil)[:16]))
	return true
}

// save writes the file. It keeps a failure in s.unsaved, so that flush tries again. The caller holds s.mu.
func (s *store) save() {
	err := s.file.Save(savedRecords{storeFormat, s.sorted()})
	if err != nil && s.unsaved == nil {
		s.log.Error("failed to save the users of the mesh, retrying", "file", s.file.Path, "err", err)
	}
	s.unsaved = err
}
