package access

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/files"
	"golang.org/x/crypto/bcrypt"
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

	byteOrderMark = "\ufeff" // begins files that some editors save
	nodeName      = "a node" // no account can have it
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
	users    *Users // which has the present version
	secret   string
	accounts []*Account
	byName   map[string]*Account // users
	byHash   map[string]*Account // tokens, that of nodes included
}

// parseUsers reads a file. Its errors never quote the file, because any part of it may be a secret.
func parseUsers(b []byte) (*usersFile, error) {
	switch {
	case bytes.IndexByte(b, 0) >= 0:
		return nil, errors.New("it is not plain text; save it as UTF-8")
	case bytes.Count(bytes.TrimSpace(b), []byte("\r")) > bytes.Count(b, []byte("\r\n")):
		return nil, errors.New("its lines end with CR alone; save it with LF or CRLF line ends")
	}
	f := &usersFile{byName: map[string]*Account{}, byHash: map[string]*Account{}}
	number := 0
	for line := range strings.Lines(strings.TrimPrefix(string(b), byteOrderMark)) {
		number++
		if err := f.parseLine(strings.TrimSpace(line)); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
	}
	if f.secret == "" {
		return nil, errors.New("it has no secret; nsqmesh user add creates one")
	}
	f.byHash[tokenHash(f.nodeToken())] = &Account{Principal: Principal{Name: nodeName, Role: Admin, file: f}, Token: true}
	for _, a := range slices.Backward(f.accounts) { // the first line with a name wins
		if a.file = f; a.Token {
			f.byHash[a.hash] = a
		} else {
			f.byName[a.Name] = a
		}
	}
	return f, nil
}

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

func parseAccount(words []string) (a *Account, err error) {
	a = &Account{Principal: Principal{Name: words[1]}, Token: words[0] == "token", hash: words[3]}
	for _, word := range words[4:] {
		kind, pattern, _ := strings.Cut(word, "=")
		g, err := ParseGrant(kind, pattern)
		if err != nil {
			return nil, err
		}
		a.Grants = append(a.Grants, g)
		if g.hasRights() {
			a.grants = append(a.grants, g)
		} else {
			a.connections = g.connections
		}
	}
	if words[2] != Nobody.String() || len(a.grants) == 0 {
		a.Role, err = ParseRole(words[2])
	}
	return a, err
}

// line returns the account as the file has it.
func (a *Account) line() string {
	words := []string{"user", a.Name, a.Role.String(), a.hash}
	if a.Token {
		words[0] = "token"
	}
	for _, g := range a.Grants {
		words = append(words, g.String())
	}
	return strings.Join(words, " ")
}

// AddUser adds a user to a file, or replaces the user's rights and password. An empty password makes the user passwordless. A missing
// file is created.
func AddUser(path, name string, role Role, password string, grants ...Grant) error {
	hash := noPassword
	if password != "" {
		if len(password) < 8 || len(password) > 72 {
			return ErrPasswordLength
		}
		h, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
		if err != nil {
			return fmt.Errorf("hash password: %w", err)
		}
		hash = string(h)
	}
	return addAccount(path, &Account{Principal: Principal{Name: name, Role: role}, Grants: grants, hash: hash}, func() error { return nil })
}

// AddToken generates a token and passes it to show. If show succeeds, it adds or replaces the account in the file, which stores only
// the token's hash.
func AddToken(path, name string, role Role, show func(token string) error, grants ...Grant) error {
	token := "nsq_" + newSecret()
	a := &Account{Principal: Principal{Name: name, Role: role}, Grants: grants, Token: true, hash: tokenHash(token)}
	return addAccount(path, a, func() error { return show(token) })
}

func addAccount(path string, a *Account, ready func() error) error {
	switch {
	case len(a.Name) > MaxNameLength || !validName.MatchString(a.Name):
		return ErrBadName
	case a.Role == Nobody && !slices.ContainsFunc(a.Grants, Grant.hasRights):
		return ErrNoRights
	}
	lines, err := readLines(path)
	if errors.Is(err, fs.ErrNotExist) {
		lines, err = []string{usersHead + "1", "# All nodes need the same file.", "secret " + newSecret()}, nil
	}
	if err == nil {
		err = ready()
	}
	if err != nil {
		return err
	}
	lines = slices.DeleteFunc(lines, func(line string) bool {
		old := accountOf(line)
		return old != nil && old.Name == a.Name && old.Token == a.Token
	})
	return writeLines(path, append(lines, a.line()))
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
	lines, err := readLines(path)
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
	return writeLines(path, edited)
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
	text, err := os.ReadFile(path)
	if err == nil {
		_, err = parseUsers(text)
	}
	if err != nil {
		return nil, fmt.Errorf("read users: %w", err)
	}
	for line := range strings.Lines(strings.TrimPrefix(string(text), byteOrderMark)) {
		lines = append(lines, strings.TrimRight(line, "\r\n"))
	}
	return lines, nil
}

// writeLines writes the file in the lowest format that can hold it, so that older nodes can read it as long as possible.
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

func lowestFormat(lines []string) string {
	format := "1"
	for _, line := range lines {
		switch a := accountOf(line); {
		case a == nil:
		case a.connections > 0:
			return "3"
		case len(a.Grants) > 0:
			format = "2"
		}
	}
	return format
}
