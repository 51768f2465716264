package access

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

// ReloadInterval is the interval at which the users file is checked for changes, while it is in use.
const ReloadInterval = 2 * time.Second

// Users holds the accounts in force: those of a users file, which is reloaded when it changes, and those of the mesh.
type Users struct {
	path string
	log  *slog.Logger

	// opened is the moment from which nextReload counts, on the monotonic clock.
	opened time.Time

	barrier loginBarrier

	// inForce holds the merged accounts. It is replaced under mu, and read without it.
	inForce atomic.Pointer[roster]

	// nextReload is the time after which the next use reads the file again, in nanoseconds since opened.
	nextReload atomic.Int64

	// sessions counts the sessions that began here, from a random start, so that nodes seldom give out the same serial.
	sessions atomic.Uint32

	logouts atomic.Pointer[Logouts]

	// mu guards the fields below.
	mu sync.Mutex

	// mesh holds the accounts of the mesh by name. A nil account is one that the mesh has deleted.
	mesh map[string]*Account

	// file is the last valid version of the users file, and text its contents.
	file *usersFile
	text []byte

	// failure says why the last reload has failed, and is empty if it succeeded.
	failure string
}

// OpenUsers reads a users file, which must exist.
func OpenUsers(path string, log *slog.Logger) (*Users, error) {
	u := &Users{path: path, log: log, opened: time.Now()}
	u.nextReload.Store(int64(ReloadInterval))
	u.sessions.Store(mathrand.Uint32())
	if _, err := u.load(); err != nil {
		return nil, err
	}
	return u, nil
}

// load reads the file and reports whether it has changed. It compares the text, because a copy may keep the time of a file.
func (u *Users) load() (changed bool, err error) {
	text, err := textfile.ReadFile(u.path)
	if err != nil {
		return false, fmt.Errorf("read users: %w", err)
	}
	if u.text != nil && bytes.Equal(text, u.text) {
		return false, nil
	}
	f, err := parseUsers(text)
	if err != nil {
		return false, fmt.Errorf("read users from %s: %w", u.path, err)
	}
	u.file, u.text = f, text
	u.combine()
	return true, nil
}

// SetMesh replaces the accounts of the mesh, and keeps the map. A name without an account has been removed.
func (u *Users) SetMesh(accounts map[string]*Account) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mesh = accounts
	u.combine()
}

// combine merges the accounts of the file and of the mesh, and puts them in force. Connected clients are then
// identified again. The caller holds u.mu.
func (u *Users) combine() {
	r := newRoster(u, u.file, u.mesh)
	u.inForce.Store(r)
	if len(r.overruled) > 0 {
		u.log.Warn("the mesh has removed or replaced users of the file: take them out of it", "file", u.path, "users", r.overruled)
	}
}

// Digest is the same on two nodes if they have the same secret and the same accounts in force. It reveals neither.
func (u *Users) Digest() string { return u.current().digest }

// Failure returns why the last reload of the file failed, or "" if it succeeded.
func (u *Users) Failure() string {
	u.current() // reads the file if that is due
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.failure
}

// Source returns where the account with a name comes from.
func (u *Users) Source(name string) Source { return u.current().sources[name] }

// Overruled returns the users of the users file that are ignored, because they were deleted or replaced in the mesh.
func (u *Users) Overruled() []string { return slices.Clone(u.current().overruled) }

// Reload reads the file now. If that fails, the last valid users stay, and the log says so once.
func (u *Users) Reload() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.reload()
}

// reload reads the file and sets the time of the next check. It logs a change or a recovery, and a
// failure unless it repeats the last one. u.mu is held.
func (u *Users) reload() {
	changed, err := u.load()
	failure := ""
	if err != nil {
		failure = err.Error()
	}
	switch {
	case err != nil && failure != u.failure:
		u.log.Error("failed to read users, keeping the old ones", "file", u.path, "err", err)
	case err == nil && (changed || u.failure != ""):
		u.log.Info("users file reloaded", "file", u.path, "accounts", len(u.file.accounts))
	}
	u.failure = failure
	u.nextReload.Store(int64(time.Since(u.opened) + ReloadInterval))
}

// rosterAt returns the accounts in force, after reloading the file if that is due at now. Every publish calls it, so it locks
// only for a reload. Other callers wait for the reload, because on an idle node the loaded file may be hours old.
func (u *Users) rosterAt(now time.Time) *roster {
	if age := int64(now.Sub(u.opened)); age > u.nextReload.Load() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if age > u.nextReload.Load() {
			u.reload()
		}
	}
	return u.inForce.Load()
}

func (u *Users) current() *roster { return u.rosterAt(time.Now()) }

// List returns the accounts in force: those of the file in its order, then those of the mesh by name.
func (u *Users) List() []*Account { return slices.Clone(u.current().accounts) }

// ByName returns the user with a name, or nil. It ignores tokens.
func (u *Users) ByName(name string) *Account {
	return u.find(func(r *roster) *Account { return r.byName[name] })
}

// ByToken returns the account of a token, or nil. The time that it takes depends on the token's hash alone, which reveals nothing.
func (u *Users) ByToken(token string) *Account {
	if token == "" {
		return nil
	}
	hash := tokenHash(token)
	return u.find(func(r *roster) *Account { return r.byHash[hash] })
}

func tokenHash(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}

func newSecret() string { return rand.Text() + rand.Text() }

// dummyHash takes as long to compare as a user's hash, so that timing reveals no names.
var dummyHash = sync.OnceValue(func() []byte {
	h, _ := bcrypt.GenerateFromPassword([]byte("nobody"), bcrypt.DefaultCost) // a password so short cannot fail
	return h
})

// ByPassword returns the user of that name if the password is hers, and nil otherwise.
func (u *Users) ByPassword(name, password string) *Account {
	a := u.ByName(name)
	if a == nil || a.Passwordless() {
		_ = bcrypt.CompareHashAndPassword(dummyHash(), []byte(password))
		return nil
	}
	if bcrypt.CompareHashAndPassword([]byte(a.hash), []byte(password)) != nil {
		return nil
	}
	return a
}
