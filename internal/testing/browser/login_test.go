package browser

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

const userHeader = "X-Forwarded-User"

// site has the certificate of a test's servers, and a browser that trusts only that.
type site struct {
	*browser
	ca                *certtest.Authority
	certFile, keyFile string
	certificate       tls.Certificate
	users             string
}

func newSite(t *testing.T) *site {
	s := &site{ca: certtest.New(t), users: filepath.Join(t.TempDir(), "users")}
	s.certFile, s.keyFile = s.ca.Issue("localhost")
	s.certificate = loadPair(t, s.certFile, s.keyFile)
	key := sha256.Sum256(s.certificate.Leaf.RawSubjectPublicKeyInfo)
	s.browser = startBrowser(t, chromedp.Flag("ignore-certificate-errors-spki-list", base64.StdEncoding.EncodeToString(key[:])))
	addUser(t, s.users, "adam", "secret of adam", "admin")
	addUser(t, s.users, "vera", "secret of vera", "viewer")
	return s
}

func loadPair(t testing.TB, certFile, keyFile string) tls.Certificate {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

// startProxy serves HTTPS, and passes each request on to a target, as nginx does by default: with the target's Host.
// user returns the name for userHeader, or nothing.
func (s *site) startProxy(target string, clients tls.ClientAuthType, transport http.RoundTripper, user func(*http.Request) string) string {
	to, err := url.Parse(target)
	if err != nil {
		s.t.Fatal(err)
	}
	quiet := log.New(io.Discard, "", 0) // a browser gives up connections and requests as it likes
	proxy := httptest.NewUnstartedServer(&httputil.ReverseProxy{Transport: transport, ErrorLog: quiet, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(to)
		r.SetXForwarded()
		r.Out.Header.Del(userHeader)
		if name := user(r.In); name != "" {
			r.Out.Header.Set(userHeader, name)
		}
	}})
	proxy.Config.ErrorLog = quiet
	proxy.TLS = &tls.Config{Certificates: []tls.Certificate{s.certificate}, ClientAuth: clients, ClientCAs: certtest.Pool(s.ca)}
	proxy.StartTLS()
	s.t.Cleanup(proxy.Close)
	return proxy.URL
}

func nobody(*http.Request) string { return "" }

// withCertificateOf returns an address at which the browser reaches a target with a user's certificate. A headless
// Chromium cannot be given one, so a proxy shows it.
func (s *site) withCertificateOf(name, target string) string {
	cert, key := s.ca.Issue(name)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: certtest.Pool(s.ca), Certificates: []tls.Certificate{loadPair(s.t, cert, key)}}}
	s.t.Cleanup(transport.CloseIdleConnections)
	return s.startProxy(target, tls.NoClientCert, transport, nobody)
}

// publishAs checks that the tab is logged in under a name, and that it can publish through the form.
func (p *tab) publishAs(name string, node *process) {
	p.t.Helper()
	before := node.topic("orders").Depth
	p.awaitOffer("/topics/orders", "Publish")
	if who := p.text(".who span"); who != name {
		p.t.Errorf("%q is logged in, want %q", who, name)
	}
	p.press("Publish")
	p.fill("body", "an order")
	p.press("Publish")
	p.done("published")
	testkit.Wait(p.t, "the message", func() bool { return node.topic("orders").Depth == before+1 })
}

func (p *tab) wantLoginPage() {
	p.t.Helper()
	p.visit("/topics")
	if heading := p.text("main h1"); !strings.Contains(heading, "Log in") {
		p.t.Errorf("without a login, %s shows %q", p.location(), heading)
	}
}

// wantSafeCookies fails the test if a script or plain HTTP could get a cookie of the login.
func (p *tab) wantSafeCookies() {
	p.t.Helper()
	got, err := chromedp.Call(p.ctx, network.GetCookies, network.GetCookiesParams{})
	if err != nil {
		p.t.Fatal(err)
	}
	hasSession := false
	for _, c := range got.Cookies {
		if strings.Contains(c.Name, "session") {
			hasSession = c.Secure && c.HTTPOnly
		}
	}
	if !hasSession {
		p.t.Errorf("%s has no session in a cookie that is Secure and HttpOnly", p.location())
	}
}

func TestLoginOverHTTPS(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	node := startNode(t, "--auth-file="+s.users, "--admin-tls-cert="+s.certFile, "--admin-tls-key="+s.keyFile)
	post(t, node.nsqd("/pub?topic=orders"), "the first order")
	pages := "https://" + node.addr.AdminHTTP

	t.Log("the web UI itself takes no certificate for a login")
	s.open(s.withCertificateOf("adam", pages), 1280, 900).wantLoginPage()

	page := s.open(pages, 1280, 900)
	page.wantLoginPage()
	page.logIn("adam", "secret of adam")
	page.wantSafeCookies()
	page.publishAs("adam", node)
	page.click(`form[action="/logout"] button`)
	page.wantLoginPage()
	page.checkNoErrors()
}

func TestLoginThroughAProxy(t *testing.T) {
	t.Parallel()
	const base = "/queues"
	s := newSite(t)
	node := startNode(t, "--auth-file="+s.users, "--admin-base-path="+base, "--auth-proxy-header="+userHeader, "--auth-proxy-from=127.0.0.1/32")
	post(t, node.nsqd("/pub?topic=orders"), "the first order")
	pages := "http://" + node.addr.AdminHTTP

	t.Log("single sign-on names the user")
	page := s.open(s.startProxy(pages, tls.NoClientCert, nil, func(*http.Request) string { return "adam" })+base, 1280, 900)
	page.publishAs("adam", node)
	page.checkNoErrors()

	t.Log("the proxy verifies a certificate, and names its user")
	strict := s.startProxy(pages, tls.RequireAndVerifyClientCert, nil, func(req *http.Request) string {
		return req.TLS.PeerCertificates[0].Subject.CommonName
	})
	s.open(s.withCertificateOf("adam", strict)+base, 1280, 900).publishAs("adam", node)
	s.open(s.withCertificateOf("vera", strict)+base, 1280, 900).says("/actions/publish?topic=orders", "vera has the role viewer")
	s.open(s.withCertificateOf("stranger", strict)+base, 1280, 900).wantLoginPage()

	t.Log("the proxy only ends TLS, and the user has a password")
	page = s.open(s.startProxy(pages, tls.NoClientCert, nil, nobody)+base, 1280, 900)
	page.wantLoginPage()
	page.logIn("adam", "secret of adam")
	page.wantSafeCookies()
	page.publishAs("adam", node)
	page.checkNoErrors()
}
