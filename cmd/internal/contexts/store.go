// Package contexts saves the address of a mesh under a name, with the token file and the TLS options that belong to it, and gives them
// to commands as the defaults of their options.
package contexts

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

// options is a context: values by the name of their option.
type options map[string]string

// The options that a context may hold.
const (
	address    = "address"
	tokenFile  = "token-file"
	rootCA     = "http-client-tls-root-ca-file"
	cert       = "http-client-tls-cert"
	key        = "http-client-tls-key"
	skipVerify = "http-client-tls-insecure-skip-verify"
)

var savedOptions = []string{address, tokenFile, rootCA, cert, key, skipVerify}

func parse(text []byte) (options, error) {
	var o options
	if err := json.Unmarshal(text, &o); err != nil {
		return nil, err
	}
	for name := range o {
		if !slices.Contains(savedOptions, name) {
			return nil, fmt.Errorf("unknown option %q", name)
		}
	}
	if len(cli.SplitCommas(o[address])) == 0 { // its token would go to the default address
		return nil, errors.New("it has no address")
	}
	return o, nil
}

// store is a directory with a file for each context, so that commands that run at once need no lock. dir is empty for a user
// without a home.
type store struct{ dir string }

const (
	extension   = ".json"
	currentFile = "current"
)

var (
	validName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._-]{0,63}$`)
	errNoHome = errors.New("there is no place for contexts: set $HOME or $XDG_CONFIG_HOME")
)

// openStore locates the saved contexts in the user's config directory. For a user without one, the store's dir is
// empty.
func openStore(environ []string) store {
	config := cmp.Or(cli.LookupVariable(environ, "XDG_CONFIG_HOME"), cli.LookupVariable(environ, "APPDATA"))
	if !filepath.IsAbs(config) {
		config = filepath.Join(cli.LookupVariable(environ, "HOME"), ".config")
	}
	if !filepath.IsAbs(config) {
		return store{}
	}
	return store{filepath.Join(config, "nsqmesh", "contexts")}
}

// path returns the file of a context, which need not exist.
func (s store) path(name string) (string, error) {
	switch {
	case !validName.MatchString(name):
		return "", cli.WrongUsage("no context can have the name %q: use letters, digits, '.', '_' and '-'", name)
	case s.dir == "":
		return "", errNoHome
	}
	return filepath.Join(s.dir, name+extension), nil
}

func (s store) names() (all []string, err error) {
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), extension); ok && validName.MatchString(name) {
			all = append(all, name)
		}
	}
	return all, err
}

func (s store) notFound(name string) error {
	all, _ := s.names() // only a hint
	return cli.NotFound("there is no context %s (there are: %s)", name, cmp.Or(strings.Join(all, ", "), "none"))
}

func (s store) load(name string) (options, error) {
	path, err := s.path(name)
	if err != nil {
		return nil, err
	}
	text, err := textfile.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, s.notFound(name)
	}
	if err != nil {
		return nil, fmt.Errorf("read context %s: %w", name, err)
	}
	o, err := parse(text)
	if err != nil {
		return nil, fmt.Errorf("read context %s: %w", path, err)
	}
	return o, nil
}

func (s store) save(name string, o options, overwrite bool) error {
	path, err := s.path(name)
	if err != nil {
		return err
	}
	if _, err := os.Stat(path); err == nil && !overwrite {
		return fmt.Errorf("context %s exists (--overwrite replaces it)", name)
	}
	text, _ := json.MarshalIndent(o, "", "  ") // strings cannot fail
	return s.write(path, string(text))
}

func (s store) write(path, text string) error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	err := os.Chmod(path, 0o600) // Replace keeps the mode of an existing file
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return files.Replace(path, []byte(text+"\n"))
}

func (s store) remove(name string) error {
	path, err := s.path(name)
	if err != nil {
		return err
	}
	err = os.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s.notFound(name)
	}
	return err
}

// current returns the name that "context use" has chosen, or nothing. A directory that cannot be entered has none: under sudo, $HOME
// may be another user's.
func (s store) current() (string, error) {
	path := filepath.Join(s.dir, currentFile)
	if _, err := os.Stat(path); err != nil || s.dir == "" {
		return "", nil
	}
	text, err := textfile.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read the current context: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

// setCurrent chooses a context, or none if name is empty.
func (s store) setCurrent(name string) error {
	if s.dir == "" {
		return errNoHome
	}
	return s.write(filepath.Join(s.dir, currentFile), name)
}

// Names returns the names of the saved contexts, for shell completion.
func Names(environ []string) []string {
	all, _ := openStore(environ).names()
	return all
}
