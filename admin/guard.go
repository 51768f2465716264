package admin

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// visitor is the sender of a request.
type visitor struct {
	user     User
	known    bool   // logged in, or no login is required
	program  bool   // sent a bearer token, which browsers never send automatically
	form     string // the CSRF token for this visitor's forms
	needForm bool   // changes require the CSRF token

	recheck func() bool // for stillAllowed
}

type visitorKey struct{}

func visitorOf(ctx context.Context) visitor {
	v, _ := ctx.Value(visitorKey{}).(visitor)
	return v
}

// stillAllowed reports whether the user of a long request has not been removed or demoted since it began.
func stillAllowed(ctx context.Context) bool {
	v := visitorOf(ctx)
	return v.recheck == nil || v.recheck()
}

// UserOf returns the user of a request that came through Handler.
func UserOf(ctx context.Context) User { return visitorOf(ctx).user }

// WithUser returns a copy of ctx that carries u.
func WithUser(ctx context.Context, u User) context.Context {
	return context.WithValue(ctx, visitorKey{}, visitor{user: u})
}

// TokenField is the name of the form field that holds the CSRF token.
const TokenField = "csrf"

// FormToken returns the value for TokenField. It is empty for requests that do not come from a browser.
func FormToken(ctx context.Context) string { return visitorOf(ctx).form }

// identify authenticates each request, redirects unknown users to the login page, and rejects cross-site request forgery.
func (a *Admin) identify(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		v, api := a.authenticate(w, req), a.isAPI(req.URL.Path)
		forged := !passesCSRF(req, v, api)
		switch {
		case forged && api:
			writeError(w, errForbidden)
		case forged:
			http.Error(w, "This form is out of date, or another site sent it. Go back, reload the page and try again.", http.StatusForbidden)
		case v.known || a.isPublic(req.URL.Path):
			v.recheck = func() bool { return a.authenticate(w, req).user.Role >= v.user.Role }
			h.ServeHTTP(w, req.WithContext(context.WithValue(req.Context(), visitorKey{}, v)))
		case api:
			w.Header().Set("Www-Authenticate", `Bearer realm="nsqmesh"`)
			writeError(w, errUnauthorized)
		default:
			http.Redirect(w, req, a.loginPath("", a.LocalPath(pageOf(req))), http.StatusSeeOther)
		}
	})
}

// isPublic reports whether path is served without a login.
func (a *Admin) isPublic(path string) bool {
	path = strings.TrimPrefix(path, a.BasePath)
	return path == "/login" || path == "/logout" || path == "/ping" || strings.HasPrefix(path, "/assets/")
}

// pageOf returns the URL of the requested page or, for a submitted form, of the page that contains the form.
func pageOf(req *http.Request) string {
	if u, err := url.Parse(req.Referer()); err == nil && !isSafeMethod(req.Method) {
		return u.RequestURI()
	}
	return req.URL.RequestURI()
}

func (a *Admin) authenticate(w http.ResponseWriter, req *http.Request) visitor {
	v, account, of := visitor{known: true}, Account{Role: AdminRole}, ""
	if a.Users != nil {
		if account, v.program = a.Users.bearer(req); !v.program {
			account, of, v.known = a.browserAccount(req)
			v.needForm = v.known
		}
	}
	v.user = User{account.Name, account.Role, a.Proxy.client(req)}
	if a.ReadOnly {
		v.user.Role = min(v.user.Role, Viewer)
	}
	switch {
	case v.needForm:
		v.form = a.Users.formToken(of)
	case !v.program:
		v.form = a.anonymousFormToken(w, req)
	}
	return v
}

// browserAccount finds the user by the proxy's header or the session cookie. of is the value that CSRF tokens are bound to.
func (a *Admin) browserAccount(req *http.Request) (account Account, of string, ok bool) {
	if name := a.Proxy.user(req); name != "" {
		account, ok = a.Users.find(name)
		return account, "proxy " + name, ok
	}
	c, err := req.Cookie(sessionCookie)
	if err != nil {
		return account, "", false
	}
	account, ok = a.Users.resume(c.Value, time.Now())
	return account, "session " + c.Value, ok
}

// anonymousFormToken returns the CSRF token for a browser that is not logged in. It is stored in a cookie that other sites cannot read.
func (a *Admin) anonymousFormToken(w http.ResponseWriter, req *http.Request) string {
	if c, err := req.Cookie(formCookie); err == nil && len(c.Value) >= 26 {
		return c.Value
	}
	if !isSafeMethod(req.Method) || a.isAPI(req.URL.Path) || !strings.Contains(req.Header.Get("Accept"), "text/html") {
		return ""
	}
	c := a.cookie(req, formCookie, rand.Text())
	http.SetCookie(w, c)
	return c.Value
}

func isSafeMethod(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// passesCSRF reports whether a request passes the CSRF checks. The Origin check fails if a proxy has replaced Host; then the form's
// token decides.
func passesCSRF(req *http.Request, v visitor, api bool) bool {
	if isSafeMethod(req.Method) || v.program {
		return true
	}
	check := http.NewCrossOriginProtection().Check
	sameSite := check(req) == nil
	if host := req.Header.Get("X-Forwarded-Host"); !sameSite && host != "" { // no page can make a browser send this header
		asked := *req
		asked.Host = host
		sameSite = check(&asked) == nil
	}
	if api { // programs send no form token
		return sameSite
	}
	if v.form != "" && equal(sentToken(req), v.form) {
		return sameSite || req.Header.Get("Sec-Fetch-Site") == ""
	}
	return sameSite && (!v.needForm || strings.HasSuffix(req.URL.Path, "/login"))
}

// sentToken returns the CSRF token from the request's header or form.
func sentToken(req *http.Request) string {
	if t := req.Header.Get(tokenHeader); t != "" {
		return t
	}
	if !strings.HasPrefix(req.Header.Get("Content-Type"), "application/x-www-form-urlencoded") {
		return ""
	}
	req.Body = http.MaxBytesReader(nil, req.Body, 2*maxActionBytes)
	return req.PostFormValue(TokenField)
}

// minRoleFor returns the minimum role for a request to the nsqd or nsqlookupd HTTP API. Nobody means that it is open to all.
func minRoleFor(req *http.Request) Role {
	path := req.URL.Path
	switch {
	case strings.HasSuffix(path, "/peek"), path == "/audit", strings.HasPrefix(path, "/debug/"), path == "/mpub":
		return Operator
	case isSafeMethod(req.Method):
		return Nobody
	}
	return kindByPath[path].MinRole()
}

// isPrivate reports whether a path needs a token wherever there is a users file. Stock clients do not use these paths.
func isPrivate(path string) bool {
	switch kindByPath[path] {
	case Requeue, Move, MoveWaiting, DropWaiting, SendBack, Disconnect:
		return true
	}
	return strings.HasSuffix(path, "/peek") || path == "/audit"
}

// GuardAPI protects an HTTP API by tokens: with all, every request that changes something, otherwise only private paths. This node's
// own requests are made in process and bypass it.
func GuardAPI(h http.Handler, users *Users, all bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		role := minRoleFor(req)
		if role == Nobody || !all && !isPrivate(req.URL.Path) {
			h.ServeHTTP(w, req)
			return
		}
		account, known := users.bearer(req)
		switch {
		case !known:
			w.Header().Set("Www-Authenticate", `Bearer realm="nsqmesh"`)
			writeError(w, errUnauthorized)
		case account.Role < role:
			writeError(w, errForbidden)
		default:
			h.ServeHTTP(w, req)
		}
	})
}

const (
	loginTries      = 5  // failed logins within loginWindow for one user from one address
	nameTries       = 50 // the same per user, and per address: higher, because many people may share a proxy
	loginWindow     = time.Minute
	maxFailedLogins = 10_000 // failed logins
	maxLoginBody    = 16 << 10
)

// loginLimiter slows down guessing of passwords.
type loginLimiter struct {
	mu     sync.Mutex
	failed []failedLogin // within the last loginWindow, oldest first
	busy   chan struct{} // limits how many passwords are compared at a time, which takes CPU
}

// failedLogin is a failed login.
type failedLogin struct {
	at         time.Time
	user, from string
}

func newLoginLimiter() *loginLimiter { return &loginLimiter{busy: make(chan struct{}, 2)} }

// allows reports whether another login attempt is allowed for this user and address.
func (g *loginLimiter) allows(now time.Time, user, from string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failed = slices.DeleteFunc(g.failed, func(f failedLogin) bool { return now.Sub(f.at) >= loginWindow })
	ofUser, ofAddress, ofBoth := 0, 0, 0
	for _, f := range g.failed {
		if f.user == user {
			ofUser++
		}
		if f.from == from {
			ofAddress++
		}
		if f.user == user && f.from == from {
			ofBoth++
		}
	}
	return ofBoth < loginTries && max(ofUser, ofAddress) < nameTries
}

// record counts a failed login, or forgets earlier failures after a successful one.
func (g *loginLimiter) record(now time.Time, ok bool, user, from string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if ok {
		g.failed = slices.DeleteFunc(g.failed, func(f failedLogin) bool { return f.user == user && f.from == from })
		return
	}
	g.failed = append(g.failed[max(len(g.failed)-maxFailedLogins+1, 0):], failedLogin{now, user, from})
}

// login handles a form with user, password and next, the path to redirect to.
func (a *Admin) login(w http.ResponseWriter, req *http.Request) {
	req.Body = http.MaxBytesReader(w, req.Body, maxLoginBody)
	name, password, next := req.PostFormValue("user"), req.PostFormValue("password"), a.LocalPath(req.PostFormValue("next"))
	name = name[:min(len(name), maxNameLength)]
	from := a.Proxy.client(req)
	a.logins.busy <- struct{}{} // first, so that attempts that arrive together see each other's failures
	defer func() { <-a.logins.busy }()
	if !a.logins.allows(time.Now(), name, from) {
		a.Log.Warn("too many failed logins", "user", name, "from", from)
		http.Redirect(w, req, a.loginPath("later", next), http.StatusSeeOther)
		return
	}
	account, ok := a.Users.checkPassword(name, password)
	a.logins.record(time.Now(), ok, name, from)
	if !ok {
		a.Log.Warn("failed to log in", "user", name, "from", from)
		http.Redirect(w, req, a.loginPath("1", next), http.StatusSeeOther)
		return
	}
	a.Log.Info("logged in", "user", name, "from", from)
	c := a.cookie(req, sessionCookie, a.Users.session(account, time.Now().Add(sessionLife)))
	c.MaxAge = int(sessionLife.Seconds())
	http.SetCookie(w, c)
	http.Redirect(w, req, next, http.StatusSeeOther)
}

func (a *Admin) logout(w http.ResponseWriter, req *http.Request) {
	c := a.cookie(req, sessionCookie, "")
	c.MaxAge = -1
	http.SetCookie(w, c)
	http.Redirect(w, req, a.loginPath("", ""), http.StatusSeeOther)
}

// loginPath returns the address of the login page. failed is "1" after a wrong password and "later" after too many.
func (a *Admin) loginPath(failed, next string) string {
	if next == a.BasePath+"/" {
		next = ""
	}
	return a.BasePath + "/login" + Query("failed", failed, "next", next)
}

// LocalPath returns next if it is a path of these pages, and the first page otherwise. Browsers read a backslash as a slash and skip tabs
// and line breaks, so those could name another host.
func (a *Admin) LocalPath(next string) string {
	home := a.BasePath + "/"
	if !strings.HasPrefix(next, home) || strings.HasPrefix(next, "//") || strings.ContainsAny(next, "\\\t\r\n") {
		return home
	}
	return next
}

// Proxy says which header names the user, and which addresses may send it.
type Proxy struct {
	Header string
	From   []netip.Prefix
}

func (p Proxy) contains(address netip.Addr) bool {
	return slices.ContainsFunc(p.From, func(n netip.Prefix) bool { return n.Contains(address.Unmap()) })
}

// trusts reports whether a request comes from a trusted proxy.
func (p Proxy) trusts(req *http.Request) bool {
	address, err := netip.ParseAddrPort(req.RemoteAddr)
	return err == nil && p.contains(address.Addr())
}

// client returns the sender's IP address: the last one in X-Forwarded-For that is not a trusted proxy. Earlier entries may be
// forged.
func (p Proxy) client(req *http.Request) string {
	sender, err := netip.ParseAddrPort(req.RemoteAddr)
	if err != nil {
		return req.RemoteAddr
	}
	address := sender.Addr()
	hops := strings.Split(strings.Join(req.Header.Values("X-Forwarded-For"), ","), ",")
	for i := len(hops) - 1; i >= 0 && p.contains(address); i-- {
		hop, err := netip.ParseAddr(strings.TrimSpace(hops[i]))
		if err != nil {
			break
		}
		address = hop
	}
	return address.Unmap().String()
}

// user returns the name that a trusted proxy gives. A header that comes more than once is ignored.
func (p Proxy) user(req *http.Request) string {
	if values := req.Header.Values(p.Header); len(values) == 1 && p.trusts(req) {
		return values[0]
	}
	return ""
}

// A session is a cookie with the user's name and an expiry time, signed with the secret of the users file. Nodes store nothing, so
// it is valid on every node with the same file. It ends when the user's password or role changes.

const (
	sessionCookie = "nsqmesh_session"
	sessionLife   = 12 * time.Hour
	formCookie    = "nsqmesh_form"
	tokenHeader   = "X-Csrf-Token" // for scripts, instead of TokenField
)

// sign returns an HMAC of words, which must not contain line breaks.
func (u *Users) sign(words ...string) string {
	secret, _ := u.current()
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(strings.Join(words, "\n")))
	return hex.EncodeToString(mac.Sum(nil))
}

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// session returns the value of the session cookie for an account.
func (u *Users) session(a Account, until time.Time) string {
	end := strconv.FormatInt(until.Unix(), 10)
	return base64.RawURLEncoding.EncodeToString([]byte(a.Name + "|" + end + "|" + u.sign("session", a.Name, end, a.hash, a.Role.String())))
}

// resume returns the account of a session cookie.
func (u *Users) resume(value string, now time.Time) (Account, bool) {
	b, err := base64.RawURLEncoding.DecodeString(value)
	if err != nil {
		return Account{}, false
	}
	parts := strings.Split(string(b), "|")
	if len(parts) != 3 {
		return Account{}, false
	}
	until, err := strconv.ParseInt(parts[1], 10, 64)
	if err != nil || now.Unix() >= until {
		return Account{}, false
	}
	a, known := u.find(parts[0])
	if !known || !equal(parts[2], u.sign("session", a.Name, parts[1], a.hash, a.Role.String())) {
		return Account{}, false
	}
	return a, true
}

// formToken returns the token that proves that a form comes from a page for the same session.
func (u *Users) formToken(of string) string { return u.sign("form", of)[:32] }

// NodeToken returns the token that nodes use among themselves.
func (u *Users) NodeToken() string { return "node_" + u.sign("node") }

// bearer returns the account of the token in a request.
func (u *Users) bearer(req *http.Request) (Account, bool) {
	token, ok := strings.CutPrefix(req.Header.Get("Authorization"), "Bearer ")
	if !ok {
		return Account{}, false
	}
	if strings.HasPrefix(token, "node_") && equal(token, u.NodeToken()) {
		return Account{Name: "a node", Role: AdminRole, Token: true}, true
	}
	return u.token(token)
}

// cookie returns an HttpOnly cookie that is limited to the admin's base path. It is Secure if the browser used HTTPS, to this node or
// to a trusted proxy.
func (a *Admin) cookie(req *http.Request, name, value string) *http.Cookie {
	secure := req.TLS != nil || a.Proxy.trusts(req) && req.Header.Get("X-Forwarded-Proto") == "https"
	return &http.Cookie{Name: name, Value: value, Path: a.BasePath + "/", HttpOnly: true, Secure: secure, SameSite: http.SameSiteLaxMode}
}
