// Package secretsdir creates and checks the folder that secures a mesh: that of "nsqmesh init" and --secrets-dir.
package secretsdir

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/certs"
	"github.com/nsqmesh/nsqmesh/cmd/internal/keyring"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// The files of the folder. A node reads all but RootToken.
const (
	GossipKeys   = "gossip.keys"
	Users        = "users"
	RootToken    = "root.token"
	AuthorityKey = "ca.key"
	Authorities  = "ca.pem"
)

// Names lists the files that Create writes.
var Names = []string{GossipKeys, Users, RootToken, AuthorityKey, Authorities}

// Create writes new secrets into dir, which may exist and hold other files. It overwrites nothing, and after a failure it
// removes what it has made.
func Create(dir string) error { return create(dir, files.Replace) }

// create is Create with the function that writes a private file.
func create(dir string, write func(path string, content []byte) error) error {
	dir = filepath.Clean(dir)
	made := missingDirs(dir)
	err := os.MkdirAll(filepath.Dir(dir), 0o755) // the node's user must get through them
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err == nil {
		// The lock keeps two commands from mixing their secrets.
		err = files.Edit(filepath.Join(dir, "init"), func(string) error { return fill(dir, write) })
	}
	if err != nil {
		for _, d := range made {
			_ = os.Remove(d) // only if it is empty
		}
	}
	return err
}

// missingDirs returns dir and its parents as far as they do not exist, the deepest first.
func missingDirs(dir string) (missing []string) {
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missing = append(missing, dir)
	}
	return missing
}

// fill writes all files or none.
func fill(dir string, write func(path string, content []byte) error) error {
	for _, name := range Names {
		path := filepath.Join(dir, name)
		if _, err := os.Lstat(path); err == nil {
			return fmt.Errorf("%s exists, and init overwrites nothing: a mesh needs init once, and a copy of the folder on each host", path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	err := writeSecrets(dir, write)
	if err != nil {
		for _, name := range Names {
			_ = os.Remove(filepath.Join(dir, name)) // it may not be there yet
		}
	}
	return err
}

func writeSecrets(dir string, write func(path string, content []byte) error) error {
	authority, key, err := certs.NewAuthority()
	if err != nil {
		return err
	}
	token, login := access.NewToken()
	root, err := access.NewAccount("root", login, access.Admin)
	if err != nil {
		return err
	}
	if _, err := access.Add(filepath.Join(dir, Users), root, func() error { return nil }); err != nil {
		return err
	}
	for name, content := range map[string][]byte{
		GossipKeys: []byte(base64.StdEncoding.EncodeToString(keyring.NewKey()) + "\n"),
		RootToken:  []byte(token + "\n"), AuthorityKey: key, Authorities: authority,
	} {
		if err := write(filepath.Join(dir, name), content); err != nil {
			return fmt.Errorf("write %s: %w", name, err)
		}
	}
	return os.Chmod(filepath.Join(dir, Authorities), 0o644) // it is no secret, and its copies go to clients
}

// Check returns an error that names the cause if this user cannot read the files of dir that are among the paths in use. The error
// is fs.ErrNotExist only if dir has none of the files, as on a host that the options are not meant for.
func Check(dir string, inUse ...string) error {
	var lacking []string
	for _, name := range Names {
		path := filepath.Join(dir, name)
		if !slices.Contains(inUse, path) {
			continue
		}
		switch content, err := os.ReadFile(path); {
		case errors.Is(err, fs.ErrPermission):
			return fmt.Errorf("%w (the folder and its files must belong to the user that runs the node: run chown -R %s %s)", err, owner(), dir)
		case errors.Is(err, fs.ErrNotExist), err == nil && len(content) == 0:
			lacking = append(lacking, name)
		case err != nil:
			return err
		}
	}
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	switch {
	case len(lacking) == 0:
		return nil
	case slices.ContainsFunc(Names, exists):
		return fmt.Errorf("%s is incomplete (missing or empty: %s): copy the whole folder again from the host where nsqmesh init ran",
			dir, strings.Join(lacking, ", "))
	}
	return fmt.Errorf("%s has no secrets (%w): copy the folder from a node of the mesh or, for a new mesh, run nsqmesh init %[1]s", dir, fs.ErrNotExist)
}

// owner returns this process's user as chown takes it. Windows has no such ids.
func owner() string {
	if os.Getuid() < 0 {
		return "USER"
	}
	return fmt.Sprintf("%d:%d", os.Getuid(), os.Getgid())
}
