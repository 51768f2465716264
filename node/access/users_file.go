package access

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

// The users file has a line for each account. Empty lines and comments are kept.
//
//	# nsqmesh users, format 2         a higher format is refused and left as it is
//	secret SECRET                     the same on all nodes: it signs sessions and the token of nodes
//	user NAME ROLE BCRYPT GRANT...    "-" instead of the hash marks a user without a password
//	token NAME ROLE SHA256 GRANT...   of a random token, for programs
//
// Format 2 added grants, and the role "nobody" for an account that has only those. Format 3 added max-connections.
const (
	usersHead   = "# nsqmesh users, format "
	usersFormat = 3
	noPassword  = "-"

	// nodeName is the name under which nodes call each other. No account can have it, because of its
	// space.
	nodeName = "a node"
)

// MaxNameLength is the length of the longest name of an account.
const MaxNameLength = 64

var validName = regexp.MustCompile(`^[-.\w@+]+$`)

// Errors of the users file.
var (
	ErrNoUser         = errors.New("no such user")
	ErrBadName        = errors.New("a name must be 1 to 64 letters, digits or .-_@+")
	ErrNoRights       = errors.New("an account needs a role or a grant")
	ErrPasswordLength = errors.New("a password must be 8 to 72 bytes long")
)

// usersFile is one version of the users file. It does not change.
type usersFile struct {
	secret   string
	accounts []*Account
}

// parseUsers reads a file. Its errors never quote the file, because any part of it may be a secret.
func parseUsers(b []byte) (*usersFile, error) {
	f := &usersFile{}
	number := 0
	for line := range strings.Lines(string(b)) {
		number++
		if err := f.parseLine(strings.TrimSpace(line)); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
	}
	if f.secret == "" {
		return nil, errors.New("it has no secret; nsqmesh user create --file makes one")
	}
	return f, nil
}

// parseLine adds the secret or account in a line to f. It skips empty lines and comments, but refuses
// the header of a newer format.
func (f *usersFile) parseLine(line string) error {
	words := strings.Fields(line)
	format, isHead := strings.CutPrefix(line, usersHead)
	switch n, err := strconv.ParseUint(format, 10, 16); {
	case isHead && err != nil:
		return errors.New("the format must be a number")
	case isHead && n > usersFormat:
		return fmt.Errorf("format %d, this release reads up to %d: written by a newer release: start that release", n, usersFormat)
	case len(words) == 0 || strings.HasPrefix(words[0], "#"):
	case words[0] == "secret" && len(words) == 2 && len(words[1]) >= 32:
		f.secret = words[1]
	case isAccount(words):
		a, err := parseAccount(words)
		f.accounts = append(f.accounts, a)
		return err
	default:
		return errors.New("expected a secret, user or token line")
	}
	return nil
}

func isAccount(words []string) bool {
	return len(words) >= 4 && (words[0] == "user" || words[0] == "token")
}

// parseAccount parses the words of a line "user|token NAME ROLE HASH GRANT...".
func parseAccount(words []string) (*Account, error) {
	role, grants, err := ParseRights(words[2], words[4:])
	if err != nil {
		return nil, err
	}
	a := &Account{Principal: Principal{Name: words[1], Role: role}, Token: words[0] == "token", hash: words[3]}
	a.setGrants(grants)
	if a.Count() == 0 { // it has neither a role nor a grant
		return nil, ErrBadRole
	}
	return a, nil
}

// line returns the account as the file has it.
func (a *Account) line() string {
	words := []string{"user", a.Name, a.Role.String(), a.hash}
	if a.Token {
		words[0] = "token"
	}
	return strings.Join(append(words, a.GrantWords()...), " ")
}

// Add writes an account to a users file, which it creates if necessary, and replaces one of the same kind and name. It
// calls ready just before the write, for example to show a new token, and changes nothing if that fails.
func Add(path string, a *Account, ready func() error) (replaced bool, err error) {
	same := func(line string) bool {
		old := accountOf(line)
		return old != nil && old.Name == a.Name && old.Token == a.Token
	}
	err = files.Edit(path, func(target string) error {
		lines, err := readLines(target)
		if errors.Is(err, fs.ErrNotExist) {
			lines, err = []string{usersHead + "1", "# All nodes need the same file.", "secret " + newSecret()}, nil
		}
		if err != nil {
			return err
		}
		if err := ready(); err != nil {
			return err
		}
		replaced = slices.ContainsFunc(lines, same)
		return writeLines(target, append(slices.DeleteFunc(lines, same), a.line()))
	})
	return replaced, err
}

// SetRights replaces the role and the grants of the user and the token with a name. Password and token stay valid.
func SetRights(path, name string, role Role, grants ...Grant) error {
	if role == Nobody && !slices.ContainsFunc(grants, Grant.hasRights) {
		return ErrNoRights
	}
	return editAccounts(path, name, func(a *Account) []string {
		a.Role, a.Grants = role, grants
		return []string{a.line()}
	})
}

// Remove removes the user and the token with a name from a file.
func Remove(path, name string) error {
	return editAccounts(path, name, func(*Account) []string { return nil })
}

// editAccounts replaces the line of each account with a name by those that edit returns.
func editAccounts(path, name string, edit func(*Account) []string) error {
	return files.Edit(path, func(target string) error {
		lines, err := readLines(target)
		if err != nil {
			return err
		}
		var edited []string
		found := false
		for _, line := range lines {
			if a := accountOf(line); a != nil && a.Name == name {
				edited, found = append(edited, edit(a)...), true
			} else {
				edited = append(edited, line)
			}
		}
		if !found {
			return ErrNoUser
		}
		return writeLines(target, edited)
	})
}

// accountOf returns the account in a line of a valid file, or nil for another line.
func accountOf(line string) *Account {
	words := strings.Fields(line)
	if !isAccount(words) {
		return nil
	}
	a, _ := parseAccount(words)
	return a
}

// readLines returns the lines of a valid file, without their ends.
func readLines(path string) (lines []string, err error) {
	text, err := textfile.ReadFile(path)
	if err == nil {
		_, err = parseUsers(text)
	}
	if err != nil {
		return nil, fmt.Errorf("read users: %w", err)
	}
	for line := range strings.Lines(string(text)) {
		lines = append(lines, strings.TrimRight(line, "\r\n"))
	}
	return lines, nil
}

// writeLines writes the file in the lowest format that can hold it, because other nodes may share it.
func writeLines(path string, lines []string) error {
	format := lowestFormat(lines)
	if i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, usersHead) }); i >= 0 {
		lines[i] = usersHead + format
	} else if format != "1" {
		lines = slices.Insert(lines, 0, usersHead+format)
	}
	if err := files.Replace(path, []byte(strings.Join(lines, "\n")+"\n")); err != nil {
		return fmt.Errorf("write users: %w", err)
	}
	return nil
}

// lowestFormat returns the lowest version of the users file that can hold lines: grants need 2, max-connections 3.
func lowestFormat(lines []string) string {
	format := "1"
	for _, line := range lines {
		switch a := accountOf(line); {
		case a == nil:
		case a.maxConnections > 0:
			return "3"
		case len(a.Grants) > 0:
			format = "2"
		}
	}
	return format
}
