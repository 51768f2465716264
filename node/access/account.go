package access

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"golang.org/x/crypto/bcrypt"
)

// Account is a user or a token, of the users file or of the mesh. It does not change.
type Account struct {
	Principal

	// Grants holds all grants as they were given, including max-connections.
	Grants []Grant

	// Token is set if the account logs in with a token, and not by its name.
	Token bool

	// hash is the SHA-256 of the token in hex, the bcrypt hash of the password, or noPassword.
	hash string
}

// Passwordless reports whether the user can log in only through a proxy or with a certificate.
func (a *Account) Passwordless() bool { return !a.Token && a.hash == noPassword }

// IsAdmin reports whether the principal has all rights, by role or by a grant.
func (p Principal) IsAdmin() bool { return p.May(ToManageUsers) }

// The ways to log in.
const (
	WithPassword = "password"
	WithToken    = "token"

	// WithProxy is for a user whom a trusted proxy or a client certificate identifies.
	WithProxy = "proxy"
)

// Login says how an account is recognized. Way is WithPassword, WithToken or WithProxy. Hash is that
// of the password or token, which itself is never kept.
type Login struct{ Way, Hash string }

// Login returns how the account is recognized.
func (a *Account) Login() Login {
	switch {
	case a.Token:
		return Login{WithToken, a.hash}
	case a.Passwordless():
		return Login{Way: WithProxy}
	}
	return Login{WithPassword, a.hash}
}

// NewToken returns a random token and its login.
func NewToken() (token string, l Login) {
	token = "nsq_" + newSecret()
	return token, Login{WithToken, tokenHash(token)}
}

// NewPassword returns the login for a password.
func NewPassword(password string) (Login, error) {
	if len(password) < 8 || len(password) > 72 {
		return Login{}, ErrPasswordLength
	}
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	if err != nil {
		return Login{}, fmt.Errorf("hash password: %w", err)
	}
	return Login{WithPassword, string(hash)}, nil
}

// validHashes has the form of a hash for each way. A higher cost of bcrypt would let one login hold up all others.
var validHashes = map[string]*regexp.Regexp{
	WithPassword: regexp.MustCompile(`^\$2[aby]\$(0[4-9]|1[0-4])\$[./A-Za-z0-9]{53}$`),
	WithToken:    regexp.MustCompile(`^[0-9a-f]{64}$`),
	WithProxy:    regexp.MustCompile(`^$`),
}

var errBadLogin = errors.New("a login must be token with a SHA-256 in hex, password with a bcrypt hash of a cost up to 14, or proxy without a hash")

// NewAccount checks the parts of an account and returns it.
func NewAccount(name string, l Login, role Role, grants ...Grant) (*Account, error) {
	validHash := validHashes[l.Way]
	switch {
	case !ValidName(name):
		return nil, ErrBadName
	case role == Nobody && !slices.ContainsFunc(grants, Grant.hasRights):
		return nil, ErrNoRights
	case validHash == nil || !validHash.MatchString(l.Hash):
		return nil, errBadLogin
	}
	a := &Account{Principal: Principal{Name: name, Role: role}, Token: l.Way == WithToken, hash: l.Hash}
	if l.Way == WithProxy {
		a.hash = noPassword
	}
	a.setGrants(grants)
	return a, nil
}

// ValidName reports whether an account may have a name.
func ValidName(name string) bool { return len(name) <= MaxNameLength && validName.MatchString(name) }

// setGrants stores the grants, and derives the principal's rights and connection limit from them.
func (a *Account) setGrants(grants []Grant) {
	a.Grants = grants
	for _, g := range grants {
		if g.hasRights() {
			a.grants = append(a.grants, g)
		} else {
			a.maxConnections = g.maxConnections
		}
	}
}

// ParseRights reads a role, which may be "nobody" or empty, and grants in the form of Grant.String.
func ParseRights(role string, words []string) (r Role, grants []Grant, err error) {
	for _, word := range words {
		kind, pattern, _ := strings.Cut(word, "=")
		g, err := ParseGrant(kind, pattern)
		if err != nil {
			return Nobody, nil, err
		}
		grants = append(grants, g)
	}
	if role != "" && role != Nobody.String() {
		r, err = ParseRole(role)
	}
	return r, grants, err
}

// Describe returns all that may be shown of the account.
func (a *Account) Describe() api.User {
	return api.User{Name: a.Name, Role: a.Role.String(), Login: a.Login().Way, Grants: a.GrantWords()}
}

// GrantWords returns the grants in the form of Grant.String.
func (a *Account) GrantWords() (words []string) {
	for _, g := range a.Grants {
		words = append(words, g.String())
	}
	return words
}
