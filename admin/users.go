package admin

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"golang.org/x/crypto/bcrypt"
)

// Role says what a user may do.
type Role int

// Each role includes the permissions of the ones before it.
const (
	Nobody    Role = iota
	Viewer         // view everything except messages
	Operator       // view messages, publish, pause, requeue, disconnect
	AdminRole      // "admin": create, delete, empty, tombstone, policies
)

var roleNames = []string{"nobody", "viewer", "operator", "admin"}

// String returns the role's name as used in the users file.
func (r Role) String() string { return roleNames[r] }

// User is the sender of a request.
type User struct {
	Name string // empty if no login is required
	Role Role
	From string // remote address
}

// May reports whether the user may perform an action.
func (u User) May(k Kind) bool { return u.Role >= k.MinRole() }

// MayPeek reports whether the user may view messages.
func (u User) MayPeek() bool { return u.Role >= Operator }

// The users file has a line for each account. Empty lines and comments are kept.
//
//	# nsqmesh users, format 1    a higher format is refused and left as it is
//	secret SECRET                the same on all nodes: it signs sessions and the token of nodes
//	user NAME ROLE BCRYPT        "-" instead of the hash marks a user who logs in through a proxy only
//	token NAME ROLE SHA256       of a random token, for programs
const (
	usersHead   = "# nsqmesh users, format "
	usersFormat = 1
)

// Errors of the users file.
var (
	ErrNoUser         = errors.New("no such user")
	ErrBadName        = errors.New("a name must be 1 to 64 letters, digits or .-_@+")
	ErrBadRole        = errors.New("a role must be viewer, operator or admin")
	ErrPasswordLength = errors.New("a password must be 8 to 72 bytes long")
)

// usersReloadInterval is the interval at which the file is checked for changes.
const usersReloadInterval = 2 * time.Second

// Account is a user or a token of the file.
type Account struct {
	Name  string
	Role  Role
	Token bool
	hash  string
}

// Passwordless reports whether the user can log in only through a proxy.
func (a Account) Passwordless() bool { return !a.Token && a.hash == "-" }

// Users holds the accounts of a users file, which is reloaded when it changes.
type Users struct {
	file string
	log  *slog.Logger

	mu       sync.Mutex
	read     time.Time
	changed  time.Time
	secret   string
	accounts []Account
	err      error // of the last attempt to read it
}

// OpenUsers reads a users file, which must exist.
func OpenUsers(file string, log *slog.Logger) (*Users, error) {
	u := &Users{file: file, log: log}
	return u, u.load()
}

// load reads the file if it has changed. The caller holds u.mu, unless u is not shared yet.
func (u *Users) load() error {
	u.read = time.Now()
	info, err := os.Stat(u.file)
	if err != nil {
		return fmt.Errorf("read users: %w", err)
	}
	if info.ModTime().Equal(u.changed) {
		return nil
	}
	b, err := os.ReadFile(u.file)
	if err != nil {
		return fmt.Errorf("read users: %w", err)
	}
	secret, accounts, err := parseUsers(b)
	if err != nil {
		return fmt.Errorf("read users from %s: %w", u.file, err)
	}
	u.secret, u.accounts, u.changed = secret, accounts, info.ModTime()
	return nil
}

func parseUsers(b []byte) (secret string, accounts []Account, err error) {
	if bytes.IndexByte(b, 0) >= 0 {
		return "", nil, errors.New("it is not plain text; save it as UTF-8")
	}
	number := 0
	for line := range strings.Lines(strings.TrimPrefix(string(b), byteOrderMark)) {
		number++
		words := strings.Fields(line)
		format, isHead := strings.CutPrefix(strings.TrimSpace(line), usersHead)
		switch n, err := strconv.Atoi(format); {
		case isHead && (err != nil || n > usersFormat):
			return "", nil, fmt.Errorf("it has format %s, which a newer nsqmesh wrote; this one reads up to %d", format, usersFormat)
		case len(words) == 0 || strings.HasPrefix(words[0], "#"):
		case words[0] == "secret" && len(words) == 2 && len(words[1]) >= 32:
			secret = words[1]
		case (words[0] == "user" || words[0] == "token") && len(words) == 4:
			role, err := ParseRole(words[2])
			if err != nil {
				return "", nil, fmt.Errorf("line %d: %w", number, err)
			}
			accounts = append(accounts, Account{Name: words[1], Role: role, Token: words[0] == "token", hash: words[3]})
		default:
			return "", nil, fmt.Errorf("line %d: expected a secret, user or token line", number)
		}
	}
	if secret == "" {
		return "", nil, errors.New("it has no secret; nsqmesh user add creates one")
	}
	return secret, accounts, nil
}

// byteOrderMark begins files that some editors save.
const byteOrderMark = "\ufeff"

// ParseRole reads viewer, operator or admin.
func ParseRole(word string) (Role, error) {
	if i := slices.Index(roleNames, word); i > 0 {
		return Role(i), nil
	}
	return Nobody, ErrBadRole
}

// current returns the content of the file or, if it cannot be read, its last valid content. It logs when reading starts or stops
// failing.
func (u *Users) current() (secret string, accounts []Account) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if time.Since(u.read) <= usersReloadInterval {
		return u.secret, u.accounts
	}
	err := u.load()
	switch {
	case err != nil && (u.err == nil || u.err.Error() != err.Error()):
		u.log.Error("failed to read users, keeping the old ones", "file", u.file, "err", err)
	case err == nil && u.err != nil:
		u.log.Info("users file reloaded", "file", u.file, "accounts", len(u.accounts))
	}
	u.err = err
	return u.secret, u.accounts
}

// find returns the user with a name. It ignores tokens.
func (u *Users) find(name string) (Account, bool) {
	_, accounts := u.current()
	i := slices.IndexFunc(accounts, func(a Account) bool { return a.Name == name && !a.Token })
	if i < 0 {
		return Account{}, false
	}
	return accounts[i], true
}

// dummyHash takes as long to compare as a user's hash, so that timing reveals no names.
var dummyHash = sync.OnceValue(func() []byte {
	h, _ := bcrypt.GenerateFromPassword([]byte("nobody"), bcrypt.DefaultCost) // a password so short cannot fail
	return h
})

// checkPassword returns the user of that name if the password is theirs.
func (u *Users) checkPassword(name, password string) (Account, bool) {
	a, known := u.find(name)
	if !known || a.Passwordless() {
		_ = bcrypt.CompareHashAndPassword(dummyHash(), []byte(password))
		return Account{}, false
	}
	return a, bcrypt.CompareHashAndPassword([]byte(a.hash), []byte(password)) == nil
}

// token returns the account of a token.
func (u *Users) token(token string) (Account, bool) {
	hash := tokenHash(token)
	_, accounts := u.current()
	for _, a := range accounts {
		if a.Token && equal(a.hash, hash) {
			return a, true
		}
	}
	return Account{}, false
}

func tokenHash(token string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(token))) }

// List returns all accounts, in the order of the file.
func (u *Users) List() []Account {
	_, accounts := u.current()
	return slices.Clone(accounts)
}

// AddUser adds a user to a file, or replaces the user's role and password. An empty password makes the user passwordless. A missing
// file is created.
func AddUser(file, name string, role Role, password string) error {
	hash := "-"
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
	return addAccount(file, Account{Name: name, Role: role, hash: hash}, func() error { return nil })
}

// AddToken generates a token and passes it to show. If show succeeds, it adds or replaces the account in the file, which stores only
// the token's hash.
func AddToken(file, name string, role Role, show func(token string) error) error {
	token := "nsq_" + rand.Text() + rand.Text()
	return addAccount(file, Account{Name: name, Role: role, Token: true, hash: tokenHash(token)}, func() error { return show(token) })
}

func addAccount(file string, a Account, ready func() error) error {
	if len(a.Name) > maxNameLength || !validName.MatchString(a.Name) {
		return ErrBadName
	}
	kind := "user"
	if a.Token {
		kind = "token"
	}
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		text, err = fmt.Appendf(nil, "%s%d\n# All nodes need the same file.\nsecret %s\n", usersHead, usersFormat, rand.Text()+rand.Text()), nil
	}
	if err != nil {
		return fmt.Errorf("read users: %w", err)
	}
	others, _, err := withoutAccount(text, func(k, name string) bool { return k == kind && name == a.Name })
	if err == nil {
		err = ready()
	}
	if err != nil {
		return err
	}
	return writeUsers(file, fmt.Sprintf("%s%s %s %s %s\n", others, kind, a.Name, a.Role, a.hash))
}

// Remove removes the user and the token with a name from a file.
func Remove(file, name string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("read users: %w", err)
	}
	others, found, err := withoutAccount(text, func(_, other string) bool { return other == name })
	switch {
	case err != nil:
		return err
	case !found:
		return ErrNoUser
	}
	return writeUsers(file, others)
}

// withoutAccount returns the text of a valid file without some of its accounts. It ends with a line break.
func withoutAccount(text []byte, remove func(kind, name string) bool) (others string, found bool, err error) {
	if _, _, err := parseUsers(text); err != nil {
		return "", false, fmt.Errorf("read users: %w", err)
	}
	for line := range strings.Lines(strings.TrimPrefix(string(text), byteOrderMark)) {
		if words := strings.Fields(line); len(words) == 4 && !strings.HasPrefix(words[0], "#") && remove(words[0], words[1]) {
			found = true
			continue
		}
		others += strings.TrimRight(line, "\r\n") + "\n"
	}
	return others, found, nil
}

const maxNameLength = 64

var validName = regexp.MustCompile(`^[-.\w@+]+$`)

func writeUsers(file, text string) error {
	if err := files.Replace(file, []byte(text)); err != nil {
		return fmt.Errorf("write users: %w", err)
	}
	return nil
}
