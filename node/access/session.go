package access

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"strconv"
	"strings"
	"time"
)

// A session is the user's name and an expiry time, signed with the secret of the users file, so it is valid on every node with the same
// file. It ends when the user's password or role changes, or when she logs out, which is all that nodes store about it. Her grants are
// those in force.

// SessionLife is how long a login to the web UI lasts.
const SessionLife = 12 * time.Hour

// serials is the number of sessions of one user and one second that can be told apart. A cookie has its serial as zeros in front of
// the expiry time, where the nodes of every release accept it, so a rolling upgrade logs nobody out.
const serials = 256

// SessionID names a session among those of its user, by its expiry time and then its serial.
type SessionID int64

func (id SessionID) expiredAt(now time.Time) bool { return now.Unix() >= int64(id)/serials }

// sign returns an HMAC of words, which must not contain line breaks.
func (r *roster) sign(words ...string) string {
	mac := hmac.New(sha256.New, []byte(r.secret))
	mac.Write([]byte(strings.Join(words, "\n")))
	return hex.EncodeToString(mac.Sum(nil))
}

// signSession signs a session that expires at end. A new password or role invalidates the signature.
func (a *Account) signSession(end string) string {
	return a.roster.sign("session", a.Name, end, a.hash, a.Role.String())
}

// Session returns the value of a session cookie.
func (a *Account) Session(until time.Time) string {
	serial := a.roster.users.sessions.Add(1) % serials
	end := strings.Repeat("0", int(serial)) + strconv.FormatInt(until.Unix(), 10)
	return base64.RawURLEncoding.EncodeToString([]byte(a.Name + "|" + end + "|" + a.signSession(end)))
}

// BySession returns the account of a session cookie, or nil.
func (u *Users) BySession(value string, now time.Time) *Account {
	a, id := u.readSession(value, now)
	if a == nil {
		return nil
	}
	// An admin of the users file need not wait to log in. But she may have logged out while this node was down.
	mayHaveMissed := id.expiredAt(u.opened.Add(SessionLife))
	if (mayHaveMissed && !u.barrier.wait()) || u.Logouts().ends(a.Name, id) {
		return nil
	}
	return a
}

// LogoutOf returns the logout that ends the session of a cookie, or nil if the cookie is not valid.
func (u *Users) LogoutOf(value string, now time.Time) Logouts {
	if a, id := u.readSession(value, now); a != nil {
		return Logouts{a.Name: {id}}
	}
	return nil
}

// readSession returns the account and the id of a cookie that has the right signature and has not expired, or else nil.
func (u *Users) readSession(value string, now time.Time) (*Account, SessionID) {
	b, err := base64.RawURLEncoding.DecodeString(value)
	parts := strings.Split(string(b), "|")
	if err != nil || len(parts) != 3 {
		return nil, 0
	}
	name, end, signature := parts[0], parts[1], parts[2]
	until, err := strconv.ParseInt(end, 10, 64)
	if err != nil || now.Unix() >= until {
		return nil, 0
	}
	a := u.ByName(name)
	if a == nil || subtle.ConstantTimeCompare([]byte(signature), []byte(a.signSession(end))) != 1 {
		return nil, 0
	}
	serial := len(end) - len(strings.TrimLeft(end, "0"))
	return a, SessionID(until*serials + int64(serial))
}

// FormToken returns the token that proves that a form comes from a page for the same session.
func (u *Users) FormToken(session string) string { return u.current().sign("form", session)[:32] }

// NodeToken returns the token that nodes use among themselves.
func (u *Users) NodeToken() string { return u.current().nodeToken() }

func (r *roster) nodeToken() string { return "node_" + r.sign("node") }
