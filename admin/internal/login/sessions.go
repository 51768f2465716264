// Package login says who sits at a browser: by a password and its session cookie, or by the word of a trusted proxy. It
// also gives out and reads the tokens of forms. What a user may do is not its concern.
package login

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/access"
)

// TokenField is the name of the form field that holds the CSRF token.
const TokenField = "csrf"

// MaxBody limits the form of somebody who has not logged in, in bytes.
const MaxBody = 16 << 10

// Options configures Sessions.
type Options struct {
	Users *access.Users
	Proxy Proxy

	// BasePath is the URL prefix of the pages, without a trailing slash.
	BasePath string

	// End ends a session on all nodes. It may be nil.
	End func(ctx context.Context, session string)

	Log *slog.Logger
}

// Sessions logs browsers in and out.
type Sessions struct {
	Options
	limiter *limiter
}

// New returns Sessions that remember no failed login yet.
func New(o Options) *Sessions { return &Sessions{o, newLimiter()} }

// Account finds the user by the proxy's header or the session cookie. CSRF tokens are bound to csrfScope.
func (s *Sessions) Account(req *http.Request) (account *access.Account, csrfScope string) {
	if name := s.Proxy.user(req); name != "" {
		return s.Users.ByName(name), "proxy " + name
	}
	c, err := req.Cookie(SessionCookie)
	if err != nil {
		return nil, ""
	}
	return s.Users.BySession(c.Value, time.Now()), "session " + c.Value
}

// AnonymousFormToken returns the CSRF token for a browser that is not logged in. It is stored in a cookie that other sites cannot read.
func (s *Sessions) AnonymousFormToken(w http.ResponseWriter, req *http.Request, isAPI bool) string {
	if c, err := req.Cookie(formCookie); err == nil && len(c.Value) >= 26 { // rand.Text returns 26 characters
		return c.Value
	}
	if !IsSafeMethod(req.Method) || isAPI || !strings.Contains(req.Header.Get("Accept"), "text/html") {
		return ""
	}
	c := s.cookie(req, formCookie, rand.Text())
	http.SetCookie(w, c)
	return c.Value
}

// IsSafeMethod reports whether a request with that method changes nothing.
func IsSafeMethod(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// SentToken returns the request's CSRF token, from its header or else its form.
func SentToken(req *http.Request) string {
	isForm := strings.HasPrefix(req.Header.Get("Content-Type"), "application/x-www-form-urlencoded")
	if token := req.Header.Get(tokenHeader); token != "" || !isForm {
		return token
	}
	return req.PostFormValue(TokenField)
}

// LogIn handles a form with user, password and next, the path to redirect to.
func (s *Sessions) LogIn(w http.ResponseWriter, req *http.Request) {
	req.Body = http.MaxBytesReader(w, req.Body, MaxBody)
	name := req.PostFormValue("user")
	password := req.PostFormValue("password")
	next := s.LocalPath(req.PostFormValue("next"))
	name = strings.Clone(name[:min(len(name), access.MaxNameLength)]) // a failure must not keep the form in memory
	from := s.Proxy.Client(req)
	var account *access.Account
	isRight := func() bool {
		account = s.Users.ByPassword(name, password)
		return account != nil
	}
	if !s.limiter.try(name, from, isRight) {
		s.Log.Warn("too many failed logins", "user", name, "from", from)
		s.refuse(w, req, name, s.PagePath("later", next))
		return
	}
	if account == nil {
		s.Log.Warn("failed to log in", "user", name, "from", from)
		s.refuse(w, req, name, s.PagePath("1", next))
		return
	}
	s.Log.Info("logged in", "user", name, "from", from)
	c := s.cookie(req, SessionCookie, account.Session(time.Now().Add(access.SessionLife)))
	c.MaxAge = int(access.SessionLife.Seconds())
	http.SetCookie(w, c)
	http.Redirect(w, req, next, http.StatusSeeOther)
}

// refuse returns to the login page. A browser keeps the name briefly in a cookie, and not in the address, because
// people type a password there by mistake.
func (s *Sessions) refuse(w http.ResponseWriter, req *http.Request, name, page string) {
	if SentToken(req) != "" { // a program has no form to fill in
		c := s.cookie(req, nameCookie, url.QueryEscape(name))
		c.Path, c.MaxAge = s.BasePath+"/login", 60
		http.SetCookie(w, c)
	}
	http.Redirect(w, req, page, http.StatusSeeOther)
}

// FailedName returns the name with which a browser has just failed to log in, or "".
func FailedName(req *http.Request) string {
	c, err := req.Cookie(nameCookie)
	if err != nil {
		return ""
	}
	name, _ := url.QueryUnescape(c.Value) // it is empty after an error
	return name
}

// LogOut ends the session on all nodes, so that a copy of its cookie is worthless too.
func (s *Sessions) LogOut(w http.ResponseWriter, req *http.Request) {
	if c, err := req.Cookie(SessionCookie); err == nil && s.End != nil {
		s.End(req.Context(), c.Value)
	}
	c := s.cookie(req, SessionCookie, "")
	c.MaxAge = -1
	http.SetCookie(w, c)
	http.Redirect(w, req, s.PagePath("", ""), http.StatusSeeOther)
}

// PagePath returns the address of the login page. failed is "1" after a wrong password and "later" after too many.
func (s *Sessions) PagePath(failed, next string) string {
	query := url.Values{}
	if failed != "" {
		query.Set("failed", failed)
	}
	if next != "" && next != s.BasePath+"/" {
		query.Set("next", next)
	}
	return strings.TrimSuffix(s.BasePath+"/login?"+query.Encode(), "?")
}

// LocalPath returns next if it is a path of these pages, and the first page otherwise. Browsers read a backslash as a slash and skip tabs
// and line breaks, so those could name another host.
func (s *Sessions) LocalPath(next string) string {
	home := s.BasePath + "/"
	if !strings.HasPrefix(next, home) || strings.HasPrefix(next, "//") || strings.ContainsAny(next, "\\\t\r\n") {
		return home
	}
	return next
}

const (
	SessionCookie = "nsqmesh_session"
	formCookie    = "nsqmesh_form"
	nameCookie    = "nsqmesh_name"

	// tokenHeader carries the CSRF token for scripts, instead of TokenField.
	tokenHeader = "X-Csrf-Token"
)

// cookie returns an HttpOnly cookie that is limited to the admin's base path. It is Secure if the browser used HTTPS, to this node or
// to a trusted proxy.
func (s *Sessions) cookie(req *http.Request, name, value string) *http.Cookie {
	secure := req.TLS != nil || (s.Proxy.trusts(req) && req.Header.Get("X-Forwarded-Proto") == "https")
	return &http.Cookie{Name: name, Value: value, Path: s.BasePath + "/", HttpOnly: true, Secure: secure, SameSite: http.SameSiteLaxMode}
}
