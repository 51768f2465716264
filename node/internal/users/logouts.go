package users

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

const (
	logoutsFile   = "nsqmesh.logouts"
	logoutsFormat = 1
	maxAllLogouts = 64 << 20

	// logoutsPatience limits how long a starting node waits for the logouts of a node that is alive but does not answer.
	logoutsPatience = 10 * time.Second
)

// Logouts hold no secret and let nobody in, so unlike users they travel over unprotected links too.
var (
	fetchLogoutsCall = peers.Call[peers.None, access.Logouts]{
		Name: "logouts", OnStream: true, Question: peers.JSON[peers.None](16), Answer: peers.JSON[access.Logouts](maxAllLogouts), CallOptions: callOptions,
	}
	pushLogoutCall = peers.Call[access.Logouts, peers.None]{
		Name: "logout", Question: peers.JSON[access.Logouts](1 << 10), Answer: peers.JSON[peers.None](16), CallOptions: callOptions,
	}
)

// LogOut ends the session of a cookie on all nodes that answer. The others fetch that when they can. It ignores a cookie that
// is not valid, so only a user can add to the logouts. This node must have a users file.
func (rep *Replicator) LogOut(ctx context.Context, cookie string) {
	if ended := rep.o.Users.LogoutOf(cookie, time.Now()); ended != nil {
		rep.logouts.merge(ended)
		pushLogoutCall.AskAll(context.WithoutCancel(ctx), rep.o.Peers, rep.o.Peers.Others(), ended)
	}
}

func (rep *Replicator) answerFetchLogouts(context.Context, peers.None) (access.Logouts, error) {
	if rep.o.Users == nil {
		return access.Logouts{}, nil
	}
	return rep.o.Users.Logouts(), nil
}

func (rep *Replicator) answerPushLogout(_ context.Context, ended access.Logouts) (peers.None, error) {
	if rep.o.Users != nil {
		rep.logouts.merge(ended)
	}
	return peers.None{}, nil
}

// savedLogouts is the content of the file of logouts.
type savedLogouts struct {
	Format   int            `json:"format"`
	Sessions access.Logouts `json:"sessions"`
}

func logoutsFileIn(disk files.Volume, dir string) files.StateFile[savedLogouts] {
	return files.StateFile[savedLogouts]{
		Disk: disk, Path: filepath.Join(dir, logoutsFile), Format: logoutsFormat,
		OnDamage: files.Rebuild, Effect: "this node learns from other nodes who has logged out",
	}
}

// logoutStore keeps the logouts of the mesh in force on this node, and saves them. Until the first one it has no file.
type logoutStore struct {
	file    files.StateFile[savedLogouts]
	inForce *access.Users

	// announce gossips a digest of the logouts, by which other nodes notice that theirs differ.
	announce func(digest string)

	log *slog.Logger

	// mu keeps changes in order, guards unsaved, and is held while the file is written.
	mu sleep.Mutex

	// unsaved is set if the last save has failed.
	unsaved bool
}

func (s *logoutStore) load() error {
	saved, err := s.file.Load(s.log)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mergeInMemory(saved.Value.Sessions)
	return nil
}

// merge adopts and saves logouts. They are in force even if the disk fails.
func (s *logoutStore) merge(more access.Logouts) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if changed := s.mergeInMemory(more); changed {
		s.save()
	}
}

// flush writes the file if that has failed before.
func (s *logoutStore) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsaved {
		s.save()
	}
}

// mergeInMemory puts logouts in force, forgets the expired ones, and announces the result. The caller holds s.mu.
func (s *logoutStore) mergeInMemory(more access.Logouts) (changed bool) {
	before := s.inForce.Logouts()
	all := before.With(more, time.Now())
	if maps.EqualFunc(before, all, slices.Equal) {
		return false
	}
	s.inForce.SetLogouts(all)
	text, _ := json.Marshal(all) // plain data cannot fail, and its keys are sorted
	digest := sha256.Sum256(text)
	s.announce(hex.EncodeToString(digest[:16]))
	return true
}

// save writes the file. The caller holds s.mu.
func (s *logoutStore) save() {
	err := s.file.Save(savedLogouts{logoutsFormat, s.inForce.Logouts()})
	if err != nil && !s.unsaved {
		s.log.Error("failed to save the logouts, retrying", "file", s.file.Path, "err", err)
	}
	s.unsaved = err != nil
}
