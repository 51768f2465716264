package server

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// handshake reports whether a TLS handshake over loopback succeeds on both sides.
func handshake(t *testing.T, server, client *tls.Config) bool {
	t.Helper()
	l, err := tls.Listen("tcp", "127.0.0.1:0", server)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	served := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err == nil {
			conn.SetDeadline(time.Now().Add(time.Minute))
			_, err = conn.Write([]byte("x")) // with TLS 1.3 the client learns of a refusal when it reads
			conn.Close()
		}
		served <- err
	}()
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: time.Minute}, "tcp", l.Addr().String(), client)
	if err == nil {
		_, err = io.ReadFull(conn, make([]byte, 1))
		conn.Close()
	}
	return err == nil && <-served == nil
}

func TestClientTLS(t *testing.T) {
	home, away := certtest.New(t), certtest.New(t)
	cert, key := home.Issue("server.example")
	trusted, err := tls.LoadX509KeyPair(home.Issue("client.example"))
	noError(t, err)
	stranger, err := tls.LoadX509KeyPair(away.Issue("stranger.example"))
	noError(t, err)

	for name, c := range map[string]struct {
		policy  string
		minimum uint16
		client  *tls.Config
		ok      bool
	}{
		"no certificate is asked for":            {"", tls.VersionTLS10, &tls.Config{}, true},
		"old clients are served by default":      {"", tls.VersionTLS10, &tls.Config{MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS10}, true},
		"old clients can be refused":             {"", tls.VersionTLS13, &tls.Config{MaxVersion: tls.VersionTLS12}, false},
		"require refuses none":                   {"require", tls.VersionTLS10, &tls.Config{}, false},
		"require takes any":                      {"require", tls.VersionTLS10, &tls.Config{Certificates: []tls.Certificate{stranger}}, true},
		"require-verify refuses a stranger":      {"require-verify", tls.VersionTLS10, &tls.Config{Certificates: []tls.Certificate{stranger}}, false},
		"require-verify takes one of its own":    {"require-verify", tls.VersionTLS10, &tls.Config{Certificates: []tls.Certificate{trusted}}, true},
		"require-verify refuses none, of course": {"require-verify", tls.VersionTLS10, &tls.Config{}, false},
	} {
		t.Run(name, func(t *testing.T) {
			configs, err := loadTLS(&Options{TLSCert: cert, TLSKey: key, TLSRootCAFile: home.File, TLSClientAuthPolicy: c.policy, TLSMinVersion: c.minimum})
			if err != nil {
				t.Fatal(err)
			}
			client := c.client.Clone()
			client.InsecureSkipVerify = true
			client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { // also one that the server does not ask for
				if len(c.client.Certificates) == 0 {
					return new(tls.Certificate), nil
				}
				return &c.client.Certificates[0], nil
			}
			if got := handshake(t, configs.clients, client); got != c.ok {
				t.Errorf("accepted: %v, want %v", got, c.ok)
			}
		})
	}
}

func TestClusterTLS(t *testing.T) {
	home, away := certtest.New(t), certtest.New(t)
	member := func(ca *certtest.Authority, name string) *tls.Config {
		cert, key := ca.Issue(name)
		configs, err := loadTLS(&Options{ClusterTLSCert: cert, ClusterTLSKey: key, ClusterTLSCA: ca.File})
		if err != nil {
			t.Fatal(err)
		}
		return configs.cluster
	}
	a, b, stranger := member(home, "a"), member(home, "b"), member(away, "c")
	anyone := &tls.Config{InsecureSkipVerify: true}
	for name, c := range map[string]struct {
		server, client *tls.Config
		ok             bool
	}{
		"two nodes of one authority":           {a, b, true},
		"a stranger dials in":                  {a, stranger, false},
		"a stranger is dialled":                {stranger, a, false},
		"somebody without any certificate":     {a, anyone, false},
		"somebody with TLS 1.2":                {a, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, GetClientCertificate: b.GetClientCertificate}, false},
		"somebody who believes every server":   {a, &tls.Config{InsecureSkipVerify: true, GetClientCertificate: b.GetClientCertificate}, true},
		"a stranger who believes every server": {a, &tls.Config{InsecureSkipVerify: true, GetClientCertificate: stranger.GetClientCertificate}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := handshake(t, c.server, c.client); got != c.ok {
				t.Errorf("accepted: %v, want %v", got, c.ok)
			}
		})
	}
}

func TestOutgoingTLS(t *testing.T) {
	home, away := certtest.New(t), certtest.New(t)
	pair, err := tls.LoadX509KeyPair(home.Issue("auth.example"))
	noError(t, err)
	authServer := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"ttl":60,"authorizations":[]}`)
	}))
	authServer.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	authServer.StartTLS()
	defer authServer.Close()
	n := startNode(t, func(o *Options) { o.AuthHTTPAddresses, o.TLSRootCAFile = []string{authServer.URL}, away.File })
	ask := func() error {
		_, err := n.gate.Identify(t.Context(), access.Credentials{Secret: "secret"})
		return err
	}
	wantError(t, "a server of another authority", ask(), "unknown authority")
	certtest.Copy(t, away.File, home.File)
	n.Reload()
	testkit.Retry(t, ask)
}

func tempFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestInvalidTLSFilesAreRejected(t *testing.T) {
	ca := certtest.New(t)
	cert, key := ca.Issue("a")
	junk := tempFile(t, "no PEM at all")
	for name, c := range map[string]struct {
		opts Options
		text string
	}{
		"no certificate in the file":     {Options{TLSCert: junk, TLSKey: key}, "failed to build TLS config - "},
		"the key of another":             {Options{TLSCert: cert, TLSKey: junk}, "failed to build TLS config - "},
		"a file that is not there":       {Options{TLSCert: cert, TLSKey: key + "x"}, "failed to build TLS config - open "},
		"authorities that are none":      {Options{TLSCert: cert, TLSKey: key, TLSRootCAFile: junk}, "failed to append certificate to pool"},
		"the same without a certificate": {Options{TLSRootCAFile: junk}, "failed to build client TLS config - failed to append certificate to pool"},
		"no authority of a cluster":      {Options{ClusterTLSCert: cert, ClusterTLSKey: key, ClusterTLSCA: junk}, "failed to build cluster TLS config - failed to append"},
	} {
		if _, err := loadTLS(&c.opts); err == nil || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: got %v, want %q", name, err, c.text)
		}
	}
	if c, err := loadTLS(&Options{}); err != nil || c.clients != nil || c.cluster != nil || c.outgoing == nil {
		t.Errorf("without files: %+v, %v", c, err)
	}
}

// certificateName returns the common name of the certificate that a port serves.
func certificateName(t *testing.T, address string) string {
	t.Helper()
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: time.Minute}, "tcp", address, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatalf("%s: %v", address, err)
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0].Subject.CommonName
}

func (n testNode) linked() bool {
	return slices.ContainsFunc(n.mesh.Members(), func(m gossip.Member) bool { return m.Linked })
}

func TestCertificatesAreReloaded(t *testing.T) {
	ca := certtest.New(t)
	clientCert, clientKey := ca.Issue("client-1")
	adminCert, adminKey := ca.Issue("admin-1")
	linkCert, linkKey := ca.Issue("link-1")
	one := startNode(t, func(o *Options) {
		o.TLSCert, o.TLSKey, o.AdminTLSCert, o.AdminTLSKey = clientCert, clientKey, adminCert, adminKey
		o.ClusterTLSCert, o.ClusterTLSKey, o.ClusterTLSCA = linkCert, linkKey, ca.File
	})
	joinOne := func(o *Options) {
		o.ClusterTLSCert, o.ClusterTLSKey, o.ClusterTLSCA = linkCert, linkKey, ca.File
		o.GossipSeeds = []string{one.Addresses().Gossip}
	}
	two := startNode(t, joinOne)
	testkit.Wait(t, "a link under TLS", func() bool { return len(one.mesh.Members()) == 2 && one.linked() })
	see := func(want string) {
		t.Helper()
		a := one.Addresses()
		for port, address := range map[string]string{"client-": a.HTTPS, "admin-": a.AdminHTTP, "link-": a.Cluster} {
			if got := certificateName(t, address); got != port+want {
				t.Errorf("%s shows the certificate of %s, want %s%s", address, got, port, want)
			}
		}
	}
	see("1")

	ca.Renew(clientCert, clientKey, "client-2")
	ca.Renew(adminCert, adminKey, "admin-2")
	ca.Renew(linkCert, linkKey, "link-2")
	one.Reload()
	testkit.Wait(t, "three certificates to be read", func() bool { return strings.Count(one.log.String(), "certificate reloaded") == 3 })
	see("2")
	if !one.linked() {
		t.Error("the link ended when the certificate was reloaded")
	}

	noError(t, os.WriteFile(adminCert, []byte("no PEM at all\n"), 0o600))
	ca.Renew(clientCert, clientKey, "client-3")
	one.Reload()
	testkit.Wait(t, "the reload error", func() bool {
		log := one.log.String()
		return strings.Contains(log, "failed to reload certificate") && strings.Count(log, "certificate reloaded") == 5
	})
	admin, client := certificateName(t, one.Addresses().AdminHTTP), certificateName(t, one.Addresses().HTTPS)
	if admin != "admin-2" || client != "client-3" {
		t.Errorf("with a broken admin certificate got %s and %s, want admin-2 and client-3", admin, client)
	}
	two.stop()
	testkit.Wait(t, "the end of the link", func() bool { return !one.linked() })
	startNode(t, joinOne)
	testkit.Wait(t, "a link with the new certificate", func() bool { return one.mesh.Stats().Alive == 1 && one.linked() })
}

// Clients are verified with the most recently loaded authorities.
func TestAuthoritiesAreReloaded(t *testing.T) {
	home, away := certtest.New(t), certtest.New(t)
	cert, key := home.Issue("server")
	ca := tempFile(t, "")
	trust := func(a *certtest.Authority) {
		t.Helper()
		b, err := os.ReadFile(a.File)
		noError(t, err)
		noError(t, os.WriteFile(ca, b, 0o600))
	}
	trust(home)
	configs, err := loadTLS(&Options{TLSCert: cert, TLSKey: key, TLSRootCAFile: ca, TLSClientAuthPolicy: "require-verify", ClusterTLSCert: cert, ClusterTLSKey: key, ClusterTLSCA: ca})
	noError(t, err)
	stranger, err := tls.LoadX509KeyPair(away.Issue("stranger"))
	noError(t, err)
	dial := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{stranger}}
	for _, step := range []struct {
		trusts *certtest.Authority
		ok     bool
	}{{home, false}, {away, true}, {home, false}} {
		trust(step.trusts)
		for _, c := range configs.files {
			noError(t, c.Reload())
		}
		for port, server := range map[string]*tls.Config{"clients": configs.clients, "links": configs.cluster} {
			if got := handshake(t, server, dial); got != step.ok {
				t.Errorf("%s: accepted: %v, want %v", port, got, step.ok)
			}
		}
	}
}
