package admin

import (
	"context"
	"crypto/subtle"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin/internal/login"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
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

	// outdatedForm is the address to which the visitor has sent a form of an earlier login, or empty.
	outdatedForm string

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
const TokenField = login.TokenField

// FormToken returns the value for TokenField. It is empty for requests that do not come from a browser.
func FormToken(ctx context.Context) string { return visitorOf(ctx).csrfToken }

// OutdatedForm returns the address to which a browser has sent a form that it got during an earlier login, or "". The
// request has become a GET, so that it cannot act, and the page can show its fields again. If nobody is logged in now,
// it asks for the login page.
func OutdatedForm(ctx context.Context) string { return visitorOf(ctx).outdatedForm }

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
		isOutdated := !isAPI && (forged || !v.admitted && !a.isPublic(req.URL.Path)) && isOwnForm(req)
		switch {
		case isOutdated:
			v.outdatedForm = req.URL.RequestURI()
			get := req.Clone(context.WithValue(req.Context(), visitorKey{}, v))
			get.Method = http.MethodGet
			if !v.admitted {
				get.URL = &url.URL{Path: a.BasePath + "/login"}
			}
			h.ServeHTTP(w, get)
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
			http.Redirect(w, req, a.sessions.PagePath("", a.LocalPath(pageOf(req))), http.StatusSeeOther)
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
	if u, err := url.Parse(req.Referer()); err == nil && !login.IsSafeMethod(req.Method) {
		return u.RequestURI()
	}
	return req.URL.RequestURI()
}

// authenticate identifies the sender by token, proxy header or session, and removes the rights that the port does not grant.
func (a *Admin) authenticate(w http.ResponseWriter, req *http.Request) visitor {
	v := visitor{user: User{From: a.Proxy.Client(req)}}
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
	} else if account, csrfScope = a.sessions.Account(req); account != nil {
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
		v.csrfToken = a.sessions.AnonymousFormToken(w, req, a.isAPI(req.URL.Path))
	}
	return v
}

// passesCSRF reports whether a request passes the CSRF checks. Without Sec-Fetch-Site, CrossSite compares Origin with
// Host, which a proxy may have replaced. A valid token therefore overrules that comparison.
func passesCSRF(req *http.Request, v visitor, isAPI bool) bool {
	if login.IsSafeMethod(req.Method) || v.byBearer {
		return true
	}
	sameSite := !access.CrossSite(req)
	if isAPI { // programs send no form token
		return sameSite
	}
	if v.csrfToken != "" && subtle.ConstantTimeCompare([]byte(login.SentToken(req)), []byte(v.csrfToken)) == 1 {
		return sameSite || req.Header.Get("Sec-Fetch-Site") == ""
	}
	name := path.Base(req.URL.Path)
	worksInOldTab := (name == "logout" || name == "theme" || name == "zone") && isOwnForm(req) // these change only the browser's own state
	tokenIsOptional := !v.needsCSRFToken || name == "login" || worksInOldTab
	return sameSite && tokenIsOptional
}

// isOwnForm reports whether a browser has sent a form with some token, and says that it comes from these pages.
func isOwnForm(req *http.Request) bool {
	return req.Method == http.MethodPost && req.Header.Get("Origin") != "" && !access.CrossSite(req) && login.SentToken(req) != ""
}

// Proxy says which header names the user, and which addresses may send it.
type Proxy = login.Proxy

// FailedLoginName returns the name with which a browser has just failed to log in, or "".
func FailedLoginName(req *http.Request) string { return login.FailedName(req) }

// LocalPath returns next if it is a path of these pages, and the first page otherwise.
func (a *Admin) LocalPath(next string) string { return a.sessions.LocalPath(next) }
