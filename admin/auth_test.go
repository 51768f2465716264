package admin

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/nsqmesh/nsqmesh/admin/internal/login"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// guarded is an Admin whose users are anna (admin), bob (operator, by proxy) and a token of a viewer.
type guarded struct {
	h     http.Handler
	users *access.Users
	token string
}

func newGuarded(t *testing.T, adapt ...func(*Options)) *guarded {
	t.Helper()
	file := filepath.Join(t.TempDir(), "users")
	hash, err := bcrypt.GenerateFromPassword([]byte("secret12345"), bcrypt.MinCost) // the default cost is too slow for a test
	if err != nil {
		t.Fatal(err)
	}
	const token = "nsq_token-of-ci"
	text := "secret " + strings.Repeat("s", 40) + "\nuser anna admin " + string(hash) + "\nuser bob operator -\ntoken ci viewer " + fmt.Sprintf("%x", sha256.Sum256([]byte(token)))
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	users, err := access.OpenUsers(file, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	nobody := http.NotFoundHandler()
	o := Options{
		Nsqd: nobody, Lookupd: nobody, BasePath: "/nsq", Users: users, Log: slog.New(slog.DiscardHandler),
		Proxy: Proxy{Header: "X-User", From: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}},
	}
	for _, f := range adapt {
		f(&o)
	}
	pages := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		u := UserOf(req.Context())
		_, _ = w.Write([]byte(u.Name + " " + u.Role.String() + " " + FormToken(req.Context())))
	})
	a := New(o)
	return &guarded{a.Handler(pages), users, token}
}

func (g *guarded) ask(method, path, body string, set ...func(*http.Request)) *httptest.ResponseRecorder {
	req := httptest.NewRequest(method, "http://admin.example"+path, strings.NewReader(body))
	if body != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for _, f := range set {
		f(req)
	}
	w := httptest.NewRecorder()
	g.h.ServeHTTP(w, req)
	return w
}

func header(key, value string) func(*http.Request) {
	return func(req *http.Request) { req.Header.Add(key, value) }
}

func from(address string) func(*http.Request) {
	return func(req *http.Request) { req.RemoteAddr = address }
}

func (g *guarded) session(t *testing.T) func(*http.Request) {
	t.Helper()
	w := g.ask("POST", "/nsq/login", "user=anna&password=secret12345&next=/nsq/topics")
	cookies := w.Result().Cookies()
	if w.Header().Get("Location") != "/nsq/topics" || len(cookies) != 1 {
		t.Fatalf("logging in led to %d %v", w.Code, w.Header())
	}
	if c := cookies[0]; !c.HttpOnly || c.SameSite != http.SameSiteLaxMode || c.Path != "/nsq/" || c.Secure {
		t.Errorf("the cookie is %v", c)
	}
	return func(req *http.Request) { req.AddCookie(cookies[0]) }
}

func TestAuthentication(t *testing.T) {
	g := newGuarded(t)
	session := g.session(t)
	for name, c := range map[string]struct {
		path string
		set  []func(*http.Request)
		code int
		says string
	}{
		"a page needs a login":                {"/nsq/topics?q=a", nil, 303, ""},
		"the API needs a login":               {"/nsq/api/v1/overview", nil, 401, `{"message":"UNAUTHORIZED"}`},
		"the login page is public":            {"/nsq/login", nil, 200, " nobody "},
		"assets are public":                   {"/nsq/assets/x.css", nil, 200, " nobody "},
		"an asset path does not bypass login": {"/nsq/assets/../topics", nil, 307, ""},
		"ping is public":                      {"/nsq/ping", nil, 200, "OK"},
		"a session identifies its user":       {"/nsq/topics", []func(*http.Request){session}, 200, "anna admin "},
		"a forged session is rejected":        {"/nsq/topics", []func(*http.Request){header("Cookie", login.SessionCookie+"=YW5uYXw5OTk5OTk5OTk5fHg")}, 303, ""},
		"a token has its role":                {"/nsq/topics", []func(*http.Request){header("Authorization", "Bearer "+g.token)}, 200, "ci viewer "},
		"a wrong token is rejected":           {"/nsq/api/v1/overview", []func(*http.Request){header("Authorization", "Bearer nsq_x")}, 401, `{"message":"UNAUTHORIZED"}`},
		"a node is let in":                    {"/nsq/topics", []func(*http.Request){header("Authorization", "Bearer "+g.users.NodeToken())}, 200, "a node admin "},
		"a proxy names the user":              {"/nsq/topics", []func(*http.Request){header("X-User", "bob"), from("10.1.2.3:4")}, 200, "bob operator "},
		"a proxy cannot create users":         {"/nsq/topics", []func(*http.Request){header("X-User", "eve"), from("10.1.2.3:4")}, 303, ""},
		"a stranger cannot name the user":     {"/nsq/topics", []func(*http.Request){header("X-User", "bob"), from("11.1.2.3:4")}, 303, ""},
		"two user headers are ignored":        {"/nsq/topics", []func(*http.Request){header("X-User", "bob"), header("X-User", "anna"), from("10.1.2.3:4")}, 303, ""},
		"an IPv4-mapped proxy is trusted":     {"/nsq/topics", []func(*http.Request){header("X-User", "bob"), from("[::ffff:10.1.2.3]:4")}, 200, "bob operator "},
	} {
		t.Run(name, func(t *testing.T) {
			w := g.ask("GET", c.path, "", c.set...)
			if w.Code != c.code || !strings.HasPrefix(w.Body.String(), c.says) {
				t.Errorf("answered %d %s", w.Code, w.Body)
			}
			if w.Code == 303 && !strings.HasPrefix(w.Header().Get("Location"), "/nsq/login") {
				t.Errorf("led to %s", w.Header().Get("Location"))
			}
			if policy := w.Header().Get("Content-Security-Policy"); w.Code == 200 && !strings.Contains(policy, "default-src 'none'") {
				t.Errorf("the policy is %q", policy)
			}
		})
	}
}

func TestForgedFormsAreRejected(t *testing.T) {
	g := newGuarded(t)
	session := g.session(t)
	token := strings.Fields(g.ask("GET", "/nsq/topics", "", session).Body.String())[2]
	proxied := []func(*http.Request){header("X-User", "bob"), from("10.1.2.3:4")}
	for name, c := range map[string]struct {
		body string
		set  []func(*http.Request)
		code int
	}{
		"a form with its token":                 {TokenField + "=" + token, []func(*http.Request){session}, 200},
		"a script with its token":               {"", []func(*http.Request){session, header("X-Csrf-Token", token)}, 200},
		"a form without a token":                {"a=b", []func(*http.Request){session}, 403},
		"a form with another's token":           {TokenField + "=" + token, proxied, 403},
		"a form from another site":              {TokenField + "=" + token, []func(*http.Request){session, header("Sec-Fetch-Site", "cross-site")}, 403},
		"a form from another origin":            {TokenField + "=x", []func(*http.Request){session, header("Origin", "http://evil.example")}, 403},
		"a program with a token of its own":     {"a=b", []func(*http.Request){header("Authorization", "Bearer "+g.token)}, 200},
		"a proxy's user without a form's token": {"a=b", proxied, 403},
	} {
		t.Run(name, func(t *testing.T) {
			if w := g.ask("POST", "/nsq/actions/pause", c.body, c.set...); w.Code != c.code {
				t.Errorf("answered %d %s, want %d", w.Code, w.Body, c.code)
			}
		})
	}
}

func TestLogIn(t *testing.T) {
	for name, c := range map[string]struct{ form, location string }{
		"a wrong password is reported":   {"user=anna&password=no", "/nsq/login?failed=1"},
		"an unknown user is rejected":    {"user=eve&password=no", "/nsq/login?failed=1"},
		"a proxy's user has no password": {"user=bob&password=-", "/nsq/login?failed=1"},
		"next leads back":                {"user=anna&password=secret12345&next=/nsq/nodes", "/nsq/nodes"},
		"next cannot name another host":  {"user=anna&password=secret12345&next=//evil.example/nsq/", "/nsq/"},
		"next cannot use a backslash":    {"user=anna&password=secret12345&next=/\\evil.example", "/nsq/"},
		"next survives a wrong password": {"user=anna&password=no&next=/nsq/nodes", "/nsq/login?failed=1&next=%2Fnsq%2Fnodes"},
		"a first page needs no next":     {"user=anna&password=secret12345", "/nsq/"},
		"next cannot be an absolute URL": {"user=anna&password=secret12345&next=http://evil.example", "/nsq/"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGuarded(t)
			if w := g.ask("POST", "/nsq/login", c.form); w.Code != 303 || w.Header().Get("Location") != c.location {
				t.Errorf("led to %d %s, want %s", w.Code, w.Header().Get("Location"), c.location)
			}
		})
	}
}

func TestLoginAttemptsAreLimited(t *testing.T) {
	g := newGuarded(t)
	for range login.Tries {
		g.ask("POST", "/nsq/login", "user=anna&password=no")
	}
	if w := g.ask("POST", "/nsq/login", "user=anna&password=secret12345"); w.Header().Get("Location") != "/nsq/login?failed=later" {
		t.Errorf("after %d tries one more leads to %s", login.Tries, w.Header().Get("Location"))
	}
	if w := g.ask("POST", "/nsq/login", "user=anna&password=secret12345", from("10.9.9.9:1")); w.Header().Get("Location") != "/nsq/" {
		t.Errorf("from elsewhere the right password leads to %s", w.Header().Get("Location"))
	}
}

func TestLocalPathNamesNoOtherHost(t *testing.T) {
	a := New(Options{Log: slog.New(slog.DiscardHandler)})
	for _, next := range []string{"//other.example", "/\\other.example", "/\t/other.example", "/\n/other.example"} {
		if got := a.LocalPath(next); got != "/" {
			t.Errorf("%q leads to %q, want /", next, got)
		}
	}
}

func TestMistakesBehindAProxyLockOutOneUser(t *testing.T) {
	for name, proxy := range map[string]string{"a trusted proxy": "10.0.0.1:1", "another proxy": "192.168.0.1:1"} {
		t.Run(name, func(t *testing.T) {
			g := newGuarded(t)
			for range login.Tries {
				g.ask("POST", "/nsq/login", "user=eve&password=no", from(proxy), header("X-Forwarded-For", "10.1.1.1"))
			}
			if w := g.ask("POST", "/nsq/login", "user=anna&password=secret12345", from(proxy), header("X-Forwarded-For", "10.1.1.2")); w.Header().Get("Location") != "/nsq/" {
				t.Errorf("anna's right password leads to %s", w.Header().Get("Location"))
			}
		})
	}
}

func TestProxyNamesTheClient(t *testing.T) {
	p := Proxy{From: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}
	for _, c := range []struct{ sender, forwarded, want string }{
		{"10.0.0.1:9", "1.1.1.1, 192.168.1.7, 10.0.0.2", "192.168.1.7"},
		{"10.0.0.1:9", "", "10.0.0.1"},
		{"10.0.0.1:9", "unknown", "10.0.0.1"},
		{"192.168.1.8:9", "1.1.1.1", "192.168.1.8"},
		{"[::ffff:10.0.0.1]:9", "fe80::1", "fe80::1"},
	} {
		req := httptest.NewRequest("GET", "/", nil)
		req.RemoteAddr = c.sender
		req.Header.Set("X-Forwarded-For", c.forwarded)
		if got := p.Client(req); got != c.want {
			t.Errorf("from %s for %q: %s, want %s", c.sender, c.forwarded, got, c.want)
		}
	}
}

// A proxy such as nginx replaces Host unless told otherwise, and over plain HTTP browsers send nothing but Origin.
func TestFormsWorkBehindAProxyThatReplacesHost(t *testing.T) {
	origin, page := header("Origin", "http://nsq.corp"), header("Accept", "text/html")
	for name, adapt := range map[string]func(*Options){"with users": func(*Options) {}, "without": func(o *Options) { o.Users = nil }} {
		t.Run(name, func(t *testing.T) {
			g := newGuarded(t, adapt)
			w := g.ask("GET", "/nsq/login", "", page)
			form := strings.Fields(w.Body.String())
			token := TokenField + "=" + form[len(form)-1]
			cookie := header("Cookie", w.Result().Cookies()[0].String())
			path, body, code := "/nsq/actions/pause", "a=b&", 200
			if name == "with users" {
				path, body, code = "/nsq/login", "user=anna&password=secret12345&", 303
			}
			if w := g.ask("POST", path, body+token, origin, cookie); w.Code != code {
				t.Errorf("our form got %d %s", w.Code, w.Body)
			}
			if w := g.ask("POST", path, body, origin, header("X-Forwarded-Host", "nsq.corp")); w.Code != code {
				t.Errorf("with X-Forwarded-Host it got %d %s", w.Code, w.Body)
			}
			for what, set := range map[string][]func(*http.Request){
				"without a token": {origin}, "of a page without an origin": {header("Origin", "null")},
				"of another site": {header("X-Forwarded-Host", "nsq.corp"), header("Origin", "http://evil.example")},
			} {
				if w := g.ask("POST", path, body, append(set, cookie)...); w.Code != 403 {
					t.Errorf("a form %s got %d", what, w.Code)
				}
			}
		})
	}
}

func TestReadOnlyMakesEveryoneAViewer(t *testing.T) {
	g := newGuarded(t, func(o *Options) { o.ReadOnly = true })
	session := g.session(t)
	if says := g.ask("GET", "/nsq/", "", session).Body.String(); !strings.HasPrefix(says, "anna viewer") {
		t.Errorf("anna is %s", says)
	}
	g = newGuarded(t, func(o *Options) { o.Users = nil })
	if says := g.ask("GET", "/nsq/", "").Body.String(); says != " admin " {
		t.Errorf("without users everybody is %q", says)
	}
}
