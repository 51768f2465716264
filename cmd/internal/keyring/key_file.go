package keyring

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

// keyFile holds all lines of a gossip key file, so that an edit preserves comments.
type keyFile []keyLine

type keyLine struct {
	text string
	key  []byte // nil for comments and empty lines
}

// NewKey returns a random key of 256 bits.
func NewKey() []byte {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	return key
}

// Fingerprint returns an id for a key that does not reveal it.
func Fingerprint(key []byte) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:4])
}

// parseKeyFile reads one base64 key per line. Lines that begin with # are comments. Errors never quote a line, since that would put
// a key into the log.
func parseKeyFile(text string) (*keyFile, error) {
	var f keyFile
	for i, line := range strings.Split(strings.TrimRight(text, "\n"), "\n") {
		var key []byte
		if word := strings.TrimSpace(line); word != "" && word[0] != '#' {
			var err error
			if key, err = base64.StdEncoding.DecodeString(word); err != nil {
				return nil, fmt.Errorf("line %d is not base64", i+1)
			}
			if len(key) != 16 && len(key) != 24 && len(key) != 32 {
				return nil, fmt.Errorf("line %d has %d bytes, a key has 16, 24 or 32", i+1, len(key))
			}
		}
		f = append(f, keyLine{line, key})
	}
	if len(f.keys()) == 0 {
		return nil, errors.New("it contains no key")
	}
	return &f, nil
}

// ReadFile returns the keys of --gossip-key-file: the first one encrypts and all decrypt. Without a file there are none.
func ReadFile(path string) ([][]byte, error) {
	if path == "" {
		return nil, nil
	}
	f, err := readKeyFile(path)
	if err != nil {
		return nil, fmt.Errorf("failed to read gossip keys - %w", err)
	}
	return f.keys(), nil
}

func (f keyFile) keys() (all [][]byte) {
	for _, line := range f {
		if line.key != nil {
			all = append(all, line.key)
		}
	}
	return all
}

// firstKeyLine returns the number of the line with the key that encrypts.
func (f keyFile) firstKeyLine() int {
	return slices.IndexFunc(f, func(line keyLine) bool { return line.key != nil })
}

func (f keyFile) find(fingerprint string) (line int, err error) {
	i := slices.IndexFunc(f, func(line keyLine) bool { return line.key != nil && Fingerprint(line.key) == fingerprint })
	if i < 0 {
		return 0, fmt.Errorf("no key %s in the file", fingerprint)
	}
	return i, nil
}

// add appends a key: every node decrypts with it, none encrypts with it yet.
func (f *keyFile) add(key []byte) error {
	if _, err := f.find(Fingerprint(key)); err == nil {
		return fmt.Errorf("key %s is already in the file", Fingerprint(key))
	}
	*f = append(*f, keyLine{base64.StdEncoding.EncodeToString(key), key})
	return nil
}

// use makes a key the first one, which encrypts.
func (f *keyFile) use(fingerprint string) error {
	i, err := f.find(fingerprint)
	if err != nil {
		return err
	}
	first, line := f.firstKeyLine(), (*f)[i]
	*f = slices.Insert(slices.Delete(*f, i, i+1), first, line)
	return nil
}

func (f *keyFile) remove(fingerprint string) error {
	i, err := f.find(fingerprint)
	if err != nil {
		return err
	}
	if i == f.firstKeyLine() {
		return fmt.Errorf("key %s is the one that encrypts: switch to another with keyring use first", fingerprint)
	}
	*f = slices.Delete(*f, i, i+1)
	return nil
}

func (f keyFile) text() []byte {
	var text []byte
	for _, line := range f {
		text = append(append(text, line.text...), '\n')
	}
	return text
}

func readKeyFile(path string) (*keyFile, error) {
	text, err := textfile.ReadFile(path)
	if err != nil {
		return nil, err
	}
	f, err := parseKeyFile(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// write replaces the file atomically, so a node reads either the old keys or the new ones. The file keeps its mode and owner. A new
// file created by root gets the owner of its directory, so that the service can read it.
func (f *keyFile) write(path string) error {
	if err := files.Replace(path, f.text()); err != nil {
		return fmt.Errorf("write keys: %w", err)
	}
	return nil
}

// parseKey reads one key, as "keyring generate" prints it.
func parseKey(text string) ([]byte, error) {
	f, err := parseKeyFile(text)
	if err != nil {
		return nil, err
	}
	if n := len(f.keys()); n != 1 {
		return nil, fmt.Errorf("%d keys, want one", n)
	}
	return f.keys()[0], nil
}
