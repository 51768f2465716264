package server

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/cmd/internal/guards"
	"github.com/nsqmesh/nsqmesh/cmd/internal/keyring"
	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// secrets follows the files of certificates, gossip keys and users while the node runs. What cannot be read stays as it was.
type secrets struct {
	certificates []tlsFiles
	users        *access.Users // nil without a users file

	// keyFile is empty if the node started without gossip keys, which a running node cannot add.
	keyFile string

	mesh *gossip.Mesh // nil when gossip is off
	log  *slog.Logger

	mu sync.Mutex

	// failures holds the last error of each option whose files cannot be read now. mu guards it.
	failures map[string]string
}

func (f *secrets) hasFiles() bool {
	return len(f.certificates) > 0 || f.users != nil || f.keyFile != ""
}

// reload rereads and applies the certificates, gossip keys and users.
func (f *secrets) reload() {
	for _, c := range f.certificates {
		err := c.Reload()
		f.noteCertificate(c, err == nil, err)
	}
	if f.keyFile != "" {
		f.reloadKeys()
	}
	if f.users != nil {
		f.users.Reload()
	}
}

// poll applies renewed certificates. It only validates the gossip keys, because a half-written file may look complete,
// and a missing key would expel nodes. Package access polls the users file.
func (f *secrets) poll() {
	for _, c := range f.certificates {
		changed, err := c.Poll()
		f.noteCertificate(c, changed, err)
	}
	if f.keyFile != "" {
		f.readKeys()
	}
}

// noteCertificate logs the outcome of a certificate reload, each error only once. After a reload it rechecks the links
// to other nodes, whose certificates may no longer be trusted.
func (f *secrets) noteCertificate(c tlsFiles, reloaded bool, err error) {
	option, file := c.certOption, cmp.Or(c.Cert, c.Authorities)
	if c.Cert == "" {
		option = c.authoritiesOption
	}
	isNewError := f.noteFailure(option, err)
	if isNewError {
		f.log.Error("failed to reload certificate, keeping the old one", "for", option, "file", c.Cert, "authorities", c.Authorities, "err", err)
	}
	if !reloaded {
		return
	}
	own, authority := c.Expiring()
	f.log.Info("certificate reloaded", "for", option, "file", file, "until", cmp.Or(own, authority).NotAfter)
	if f.mesh != nil {
		f.mesh.ReviewSessions()
	}
}

// readKeys reads the gossip keys. If that fails, it logs the error once and returns nil.
func (f *secrets) readKeys() [][]byte {
	keys, err := keyring.ReadFile(f.keyFile)
	isNew := f.noteFailure(guards.Keys, err)
	if isNew {
		f.log.Error("failed to reload gossip keys, keeping the old ones", "file", f.keyFile, "err", err)
	}
	return keys
}

func (f *secrets) reloadKeys() {
	keys := f.readKeys()
	if keys == nil {
		return
	}
	added, removed, err := f.mesh.SetKeys(keys)
	if err != nil {
		f.log.Error("failed to change gossip keys", "file", f.keyFile, "err", err)
		return
	}
	f.log.Info("gossip keys reloaded", "keys", len(keys), "encrypts", keyring.Fingerprint(keys[0]), "added", added, "removed", removed)
}

// noteFailure records the outcome of reading an option's files, and reports whether it is an error that the log does not have yet.
func (f *secrets) noteFailure(option string, err error) (isNew bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		delete(f.failures, option)
		return false
	}
	isNew = f.failures[option] != err.Error()
	f.failures[option] = err.Error()
	return isNew
}

// unreadable returns the options whose files cannot be used.
func (f *secrets) unreadable() []string {
	f.mu.Lock()
	options := slices.Sorted(maps.Keys(f.failures))
	f.mu.Unlock()
	if f.users != nil && f.users.Failure() != "" {
		options = append(options, guards.Users)
	}
	return options
}
