package access

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
)

// withCertificate returns the state of a connection on which a client showed a certificate.
func withCertificate(name string, verified bool) *tls.ConnectionState {
	state := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{Subject: pkix.Name{CommonName: name}}}}
	if verified {
		state.VerifiedChains = [][]*x509.Certificate{state.PeerCertificates}
	}
	return state
}

func TestOtherPortsAreNoWayAroundCertificates(t *testing.T) {
	onTCP, everywhere := Options{CertificateOnTCP: true}, Options{CertificateOnTCP: true, CertificateOnHTTP: true}
	for name, c := range map[string]struct {
		o    Options
		from string
		tls  *tls.ConnectionState
		has  Rights
	}{
		"with a certificate":          {everywhere, "192.0.2.1:1", withCertificate("x", false), AllRights},
		"without, from another host":  {everywhere, "192.0.2.1:1", nil, View},
		"without, over TLS":           {everywhere, "192.0.2.1:1", new(tls.ConnectionState), View},
		"without, from the same host": {everywhere, "127.0.0.1:1", nil, AllRights &^ Consume},
		"where plain HTTP is allowed": {onTCP, "192.0.2.1:1", nil, AllRights &^ Consume},
	} {
		req, gate := httptest.NewRequest(http.MethodGet, "/", nil), NewGate(c.o)
		req.RemoteAddr, req.TLS = c.from, c.tls
		var has Rights
		for r := View; r < AllRights; r <<= 1 {
			if gate.Admit(req, Need{Rights: r, Topic: "orders"}) == nil {
				has |= r
			}
		}
		if has != c.has || gate.Open() {
			t.Errorf("%s: may %s, want %s", name, has, c.has)
		}
	}
}

func TestWhoAClientIs(t *testing.T) {
	users, token := testUsers(t)
	server := newAuthServer(t, http.StatusOK, grantAll)
	servers := testAuthServers(t, ServerOptions{Addresses: []string{server.addr()}})
	builtIn, both := Options{Users: users, Clients: true}, Options{Users: users, Clients: true, Servers: servers}
	for name, c := range map[string]struct {
		o      Options
		secret string
		tls    *tls.ConnectionState
		want   string // empty for nobody
	}{
		"a token":                           {builtIn, token, nil, "billing"},
		"the hash of a token":               {builtIn, tokenHash(token), nil, ""},
		"a verified certificate":            {builtIn, "any", withCertificate("anna", true), "anna"},
		"a certificate that anybody signed": {builtIn, "any", withCertificate("anna", false), ""},
		"a certificate with a token's name": {builtIn, "any", withCertificate("billing", true), ""},
		"a token beside a certificate":      {builtIn, token, withCertificate("anna", true), "billing"},
		"a token beside a server":           {both, token, nil, "billing"},
		"another secret beside a server":    {both, "other", nil, "ops"},
		"a certificate without the option":  {Options{Users: users}, "any", withCertificate("anna", true), ""},
	} {
		gate, got := NewGate(c.o), ""
		if p, err := gate.Identify(t.Context(), NewCredentials("192.0.2.1:1", c.tls, c.secret)); err == nil {
			got = p.Name
		}
		req := httptest.NewRequest(http.MethodPost, "/", nil)
		req.TLS = c.tls
		req.Header.Set("Authorization", "Bearer "+c.secret)
		if byHTTP := gate.Sender(req).Name; got != c.want || byHTTP != c.want {
			t.Errorf("%s: %q on TCP and %q on HTTP, want %q", name, got, byHTTP, c.want)
		}
	}
}

func TestACertificateDoesNotCountForTheFormsOfOtherSites(t *testing.T) {
	users, _ := testUsers(t)
	req := httptest.NewRequest(http.MethodPost, "/", nil)
	req.TLS = withCertificate("anna", true)
	req.Header.Set("Sec-Fetch-Site", "cross-site")
	if NewGate(Options{Users: users, Clients: true}).Admit(req, Need{Rights: Manage}) == nil {
		t.Error("the request was admitted")
	}
}

func TestRefusalsAreAllCountedAndLoggedOnce(t *testing.T) {
	users, token := testUsers(t)
	var log strings.Builder
	gate := NewGate(Options{Users: users, Clients: true, Log: slog.New(slog.NewTextHandler(&log, nil))})
	const why = "billing lacks the right to consume on orders:mail"
	for range 3 {
		if err := gate.Check(TCP, "", &users.ByToken(token).Principal, Need{Rights: Consume, Topic: "orders", Channel: "mail"}); err == nil || err.Error() != why {
			t.Errorf("got %v", err)
		}
	}
	if n := gate.Refusals()[Refused{TCP, "consume"}]; n != 3 || strings.Count(log.String(), why) != 1 {
		t.Errorf("counted %d, and logged %s", n, &log)
	}
}

func TestOnlyAnExpressionForEveryNameCoversAPattern(t *testing.T) {
	for expression, want := range map[string]bool{".*": true, "^.+$": true, "": true, "^$": false, "^orders.$": false, "^[a-z*]*$": false} {
		p := Principal{grants: []grant{&serverGrant{Consume, regexp.MustCompile(expression), []*regexp.Regexp{everyName}}}}
		if got := p.May(Need{Rights: Consume, Topic: "orders*"}); got != want {
			t.Errorf("%q covers orders*: %t", expression, got)
		}
	}
}

func TestManyRightsAreNamedByTheirRole(t *testing.T) {
	if got, want := ToManageUsers.String(), "the right to act as an admin"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCachedAnswersDoNotKeepTheirTokens(t *testing.T) {
	server := newAuthServer(t, http.StatusOK, grantAll)
	gate := NewGate(Options{Servers: testAuthServers(t, ServerOptions{Addresses: []string{server.addr()}})})
	for i, end := range []string{"a", "b"} {
		if _, err := gate.askServers(t.Context(), Credentials{Secret: strings.Repeat("x", 10_000) + end}); err != nil || len(gate.answers) != i+1 {
			t.Fatalf("got %v, and %d answers", err, len(gate.answers))
		}
	}
	for key := range gate.answers {
		if len(key.Secret) > 100 {
			t.Errorf("the cache keeps %d bytes of a token", len(key.Secret))
		}
	}
}

func TestMonitorsHideNoOtherRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		g := NewGate(Options{Clients: true, Log: slog.New(slog.NewTextHandler(&log, nil))})
		for port := range 100 {
			g.RecordUntried(TCP, fmt.Sprint("monitor:", port), io.EOF)
			g.RecordStranger(HTTP, fmt.Sprint("scraper:", port), errNoToken)
		}
		g.RecordUntried(TCP, "forgotten:1", io.EOF)
		for host := range 100 {
			g.RecordUntried(TCP, fmt.Sprint(host, ":1"), io.EOF)
		}
		g.RecordStranger(TCP, "wrong-tcp:1", ErrUnknown)
		g.RecordStranger(HTTP, "wrong-http:1", ErrUnknown)
		for _, host := range []string{"monitor", "scraper", "forgotten", "wrong-tcp", "wrong-http"} {
			if n := strings.Count(log.String(), "from="+host); n != 1 {
				t.Errorf("%s has %d lines in the log, want 1", host, n)
			}
		}
		want := map[Refused]uint64{{TCP, "untried"}: 201, {TCP, "login"}: 1, {HTTP, "login"}: 101}
		if got := g.Refusals(); !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
