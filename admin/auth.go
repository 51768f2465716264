package admin

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// visitor is the sender of a request.
type visitor struct {
	user User

	// admitted is set if the sender has logged in, or no login is required.
	admitted bool

	// byBearer is set if the sender logged in to the web UI's port with a bearer token. Browsers never
	// send one automatically, so no CSRF check is needed.
	byBearer bool

	// csrfToken goes into this visitor's forms. It may be empty for a program.
	csrfToken string

	// needsCSRFToken is set after a login by cookie or proxy. Forms must then send csrfToken.
	needsCSRFToken bool

	// account holds the user's own rights, without those that anonymous callers have too. It is nil
	// for an anonymous caller, and on the web UI's port.
	account *access.Principal

	// refused says why the caller of an nsqd or lookup port may do nothing at all, or is nil.
	refused error

	// refresh identifies the user again, so that a long request notices a change of her rights. It may
	// be nil.
	refresh func() User
}

type visitorKey struct{}

func visitorOf(ctx context.Context) visitor {
	v, _ := ctx.Value(visitorKey{}).(visitor)
	return v
}

// refreshed returns the context of a long request with its user's present rights, which are none if she has been removed.
func refreshed(ctx context.Context) context.Context {
	if v := visitorOf(ctx); v.refresh != nil {
		return WithUser(ctx, v.refresh())
	}
	return ctx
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
func FormToken(ctx context.Context) string { return visitorOf(ctx).csrfToken }

// identify authenticates each request, redirects unknown users to the login page, and rejects cross-site request forgery.
func (a *Admin) identify(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		v := a.authenticate(w, req)
		if err := a.limitConnection(w, req, &v); err != nil {
			writeRefusal(w, req, err)
			return
		}
		isAPI := a.isAPI(req.URL.Path) || onAPIPort(req.Context())
		if !isAPI {
			limitForm(req, &v.user)
		}
		forged := !passesCSRF(req, v, isAPI)
		switch {
		case forged && isAPI:
			writeError(w, errForbidden)
		case forged:
			http.Error(w, "This form is out of date, or another site sent it. Go back, reload the page and try again.", http.StatusForbidden)
		case v.admitted || a.isPublic(req.URL.Path):
			v.refresh = func() User { return a.authenticate(w, req).user }
			h.ServeHTTP(w, req.WithContext(context.WithValue(req.Context(), visitorKey{}, v)))
		case isAPI:
			a.Gate.RecordStranger(access.Pages, v.user.From, access.ErrUnknown)
			w.Header().Set("Www-Authenticate", `Bearer realm="nsqmesh"`)
			writeError(w, errUnauthorized)
		default:
			http.Redirect(w, req, a.loginPath("", a.LocalPath(pageOf(req))), http.StatusSeeOther)
		}
	})
}

// limitConnection keeps a visitor from holding more idle connections than she may, and returns
// ErrTooManyConnections or nil. A browser opens connections as it likes, and must neither fail nor take
// the slots of its user's programs. So its connections are not counted, but end with their request.
func (a *Admin) limitConnection(w http.ResponseWriter, req *http.Request, v *visitor) error {
	if v.byBearer && !a.isPublic(req.URL.Path) {
		return a.Gate.CountAtPages(req.Context(), v.user.From, &v.user.Principal)
	}
	sentToLogin := !v.admitted && (!a.isPublic(req.URL.Path) || req.URL.Path == a.BasePath+"/login")
	if sentToLogin || v.refused != nil || v.user.HasConnectionLimit() {
		w.Header().Set("Connection", "close")
	}
	return nil
}

// isPublic reports whether path is served without a login.
func (a *Admin) isPublic(path string) bool {
	path = strings.TrimPrefix(path, a.BasePath)
	const health = nodehttp.NsqdPath + nodehttp.Self + "/health/"
	return slices.Contains([]string{"/login", "/logout", "/ping", nodehttp.EntryPath, health + "live", health + "ready"}, path) ||
		strings.HasPrefix(path, "/assets/")
}

// pageOf returns the URL of the requested page or, for a submitted form, of the page that contains the form.
func pageOf(req *http.Request) string {
	if u, err := url.Parse(req.Referer()); err == nil && !isSafeMethod(req.Method) {
		return u.RequestURI()
	}
	return req.URL.RequestURI()
}

// authenticate identifies the sender by token, proxy header or session, and removes the rights that the port does not grant.
func (a *Admin) authenticate(w http.ResponseWriter, req *http.Request) visitor {
	v := visitor{user: User{From: a.Proxy.client(req)}}
	if a.ClaimedUser != nil {
		v.user.claimed = clip(a.ClaimedUser(req), longestName)
	}
	csrfScope := ""
	if onAPIPort(req.Context()) {
		v.user.Principal, v.account, v.refused = a.Gate.Caller(req)
		v.admitted = true // an API port has no login page
	} else if a.Users == nil {
		v.user.Principal, v.admitted = a.Gate.Stranger(req), true
	} else if account := a.Users.ByToken(access.BearerToken(req)); account != nil {
		v.user.Principal = account.Principal
		v.admitted = true
		v.byBearer = true
	} else if account, csrfScope = a.browserAccount(req); account != nil {
		v.user.Principal = account.Principal
		v.admitted = true
		v.needsCSRFToken = true
	}
	if access.PlainPortOf(req.Context()).NoBodies {
		v.user.Principal = v.user.Without(access.Consume)
	}
	if a.readOnly(req.Context()) {
		v.user.Principal = v.user.Without(access.AllRights &^ access.View)
		v.user.Role = min(v.user.Role, Viewer)
	}
	switch {
	case v.needsCSRFToken:
		v.csrfToken = a.Users.FormToken(csrfScope)
	case !v.byBearer:
		v.csrfToken = a.anonymousFormToken(w, req)
	}
	return v
}

// browserAccount finds the user by the proxy's header or the session cookie. CSRF tokens are bound to csrfScope.
func (a *Admin) browserAccount(req *http.Request) (account *access.Account, csrfScope string) {
	if name := a.Proxy.user(req); name != "" {
		return a.Users.ByName(name), "proxy " + name
	}
	c, err := req.Cookie(sessionCookie)
	if err != nil {
		return nil, ""
	}
	return a.Users.BySession(c.Value, time.Now()), "session " + c.Value
}

// anonymousFormToken returns the CSRF token for a browser that is not logged in. It is stored in a cookie that other sites cannot read.
func (a *Admin) anonymousFormToken(w http.ResponseWriter, req *http.Request) string {
	if c, err := req.Cookie(formCookie); err == nil && len(c.Value) >= 26 { // rand.Text returns 26 characters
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

// passesCSRF reports whether a request passes the CSRF checks. Without Sec-Fetch-Site, CrossSite compares Origin with
// Host, which a proxy may have replaced. A valid token therefore overrules that comparison.
func passesCSRF(req *http.Request, v visitor, isAPI bool) bool {
	if isSafeMethod(req.Method) || v.byBearer {
		return true
	}
	sameSite := !access.CrossSite(req)
	if isAPI { // programs send no form token
		return sameSite
	}
	if v.csrfToken != "" && subtle.ConstantTimeCompare([]byte(sentToken(req)), []byte(v.csrfToken)) == 1 {
		return sameSite || req.Header.Get("Sec-Fetch-Site") == ""
	}
	tokenIsOptional := !v.needsCSRFToken || strings.HasSuffix(req.URL.Path, "/login")
	return sameSite && tokenIsOptional
}

// sentToken returns the request's CSRF token, from its header or else its form.
func sentToken(req *http.Request) string {
	isForm := strings.HasPrefix(req.Header.Get("Content-Type"), "application/x-www-form-urlencoded")
	if token := req.Header.Get(tokenHeader); token != "" || !isForm {
		return token
	}
	return req.PostFormValue(TokenField)
}

const (
	// loginTries limits the failed logins within loginWindow for one user from one address.
	loginTries = 5

	// nameTries limits them for one user, and for one address. It is higher, because many people may
	// share a proxy.
	nameTries = 50

	loginWindow = time.Minute

	// maxFailedLogins limits the failures that are remembered.
	maxFailedLogins = 10_000

	maxLoginBody = 16 << 10
)

// loginLimiter slows down guessing of passwords.
type loginLimiter struct {
	mu sync.Mutex

	// failed holds the failures of the last loginWindow, oldest first. mu guards it.
	failed []failedLogin

	// busy is a semaphore that limits how many passwords are compared at a time, which takes CPU.
	busy chan struct{}
}

// failedLogin is one wrong password: for which user name it was given, and from which IP address.
type failedLogin struct {
	at         time.Time
	user, from string
}

// newLoginLimiter returns a limiter that lets two passwords be compared at a time, because that takes CPU.
func newLoginLimiter() *loginLimiter { return &loginLimiter{busy: make(chan struct{}, 2)} }

// allows reports whether another login attempt is allowed for this user and address.
func (g *loginLimiter) allows(now time.Time, user, from string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failed = slices.DeleteFunc(g.failed, func(f failedLogin) bool { return now.Sub(f.at) >= loginWindow })
	ofUser := 0
	ofAddress := 0
	ofBoth := 0
	for _, f := range g.failed {
		ofUser += oneIf(f.user == user)
		ofAddress += oneIf(f.from == from)
		ofBoth += oneIf(f.user == user && f.from == from)
	}
	return ofBoth < loginTries && max(ofUser, ofAddress) < nameTries
}

// record counts a failed login, or forgets earlier failures after a successful one.
func (g *loginLimiter) record(now time.Time, succeeded bool, user, from string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if succeeded {
		g.failed = slices.DeleteFunc(g.failed, func(f failedLogin) bool { return f.user == user && f.from == from })
		return
	}
	g.failed = append(g.failed[max(len(g.failed)-maxFailedLogins+1, 0):], failedLogin{now, user, from})
}

// login handles a form with user, password and next, the path to redirect to.
func (a *Admin) login(w http.ResponseWriter, req *http.Request) {
	req.Body = http.MaxBytesReader(w, req.Body, maxLoginBody)
	name := req.PostFormValue("user")
	password := req.PostFormValue("password")
	next := a.LocalPath(req.PostFormValue("next"))
	name = strings.Clone(name[:min(len(name), access.MaxNameLength)]) // a failure must not keep the form in memory
	from := a.Proxy.client(req)
	a.logins.busy <- struct{}{} // this comes first, so that concurrent attempts see each other's failures
	defer func() { <-a.logins.busy }()
	if !a.logins.allows(time.Now(), name, from) {
		a.Log.Warn("too many failed logins", "user", name, "from", from)
		http.Redirect(w, req, a.loginPath("later", next), http.StatusSeeOther)
		return
	}
	account := a.Users.ByPassword(name, password)
	a.logins.record(time.Now(), account != nil, name, from)
	if account == nil {
		a.Log.Warn("failed to log in", "user", name, "from", from)
		http.Redirect(w, req, a.loginPath("1", next), http.StatusSeeOther)
		return
	}
	a.Log.Info("logged in", "user", name, "from", from)
	c := a.cookie(req, sessionCookie, account.Session(time.Now().Add(access.SessionLife)))
	c.MaxAge = int(access.SessionLife.Seconds())
	http.SetCookie(w, c)
	http.Redirect(w, req, next, http.StatusSeeOther)
}

// logout ends the session on all nodes, so that a copy of its cookie is worthless too.
func (a *Admin) logout(w http.ResponseWriter, req *http.Request) {
	if c, err := req.Cookie(sessionCookie); err == nil && a.UserKeeper != nil {
		a.UserKeeper.LogOut(req.Context(), c.Value)
	}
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

const (
	sessionCookie = "nsqmesh_session"
	formCookie    = "nsqmesh_form"

	// tokenHeader carries the CSRF token for scripts, instead of TokenField.
	tokenHeader = "X-Csrf-Token"
)

// cookie returns an HttpOnly cookie that is limited to the admin's base path. It is Secure if the browser used HTTPS, to this node or
// to a trusted proxy.
func (a *Admin) cookie(req *http.Request, name, value string) *http.Cookie {
	secure := req.TLS != nil || (a.Proxy.trusts(req) && req.Header.Get("X-Forwarded-Proto") == "https")
	return &http.Cookie{Name: name, Value: value, Path: a.BasePath + "/", HttpOnly: true, Secure: secure, SameSite: http.SameSiteLaxMode}
}
