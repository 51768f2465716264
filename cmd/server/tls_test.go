package server

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/testkit"
)

// authority signs certificates for tests; its own certificate is in the file ca.
type authority struct {
	t    *testing.T
	dir  string
	ca   string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) *authority {
	a := &authority{t: t, dir: t.TempDir()}
	a.key = a.newKey()
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test authority"},
		NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &a.key.PublicKey, a.key)
	a.must(err)
	a.cert, err = x509.ParseCertificate(der)
	a.must(err)
	a.ca = a.write("ca", "CERTIFICATE", der)
	return a
}

// issue returns the files of a new certificate and its key.
func (a *authority) issue(name string) (cert, key string) {
	private := a.newKey()
	template := &x509.Certificate{SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: name},
		NotAfter: time.Now().Add(time.Hour), DNSNames: []string{name}}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &private.PublicKey, a.key)
	a.must(err)
	keyDER, err := x509.MarshalECPrivateKey(private)
	a.must(err)
	return a.write(name+".cert", "CERTIFICATE", der), a.write(name+".key", "EC PRIVATE KEY", keyDER)
}

func (a *authority) newKey() *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	a.must(err)
	return key
}

func (a *authority) write(name, kind string, der []byte) string {
	path := filepath.Join(a.dir, name)
	a.must(os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	return path
}

func (a *authority) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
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
	home, away := newAuthority(t), newAuthority(t)
	cert, key := home.issue("server.example")
	trusted, err := tls.LoadX509KeyPair(home.issue("client.example"))
	home.must(err)
	stranger, err := tls.LoadX509KeyPair(away.issue("stranger.example"))
	home.must(err)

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
			configs, err := loadTLS(&Options{TLSCert: cert, TLSKey: key, TLSRootCAFile: home.ca, TLSClientAuthPolicy: c.policy, TLSMinVersion: c.minimum})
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
	home, away := newAuthority(t), newAuthority(t)
	member := func(ca *authority, name string) *tls.Config {
		cert, key := ca.issue(name)
		configs, err := loadTLS(&Options{ClusterTLSCert: cert, ClusterTLSKey: key, ClusterTLSCA: ca.ca})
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
	home, away := newAuthority(t), newAuthority(t)
	cert, key := home.issue("auth.example")
	configs, err := loadTLS(&Options{TLSCert: cert, TLSKey: key})
	home.must(err)
	server := configs.clients
	for ca, ok := range map[string]bool{home.ca: true, away.ca: false} {
		client, err := outgoingTLS(&Options{TLSRootCAFile: ca})
		home.must(err)
		client.ServerName = "auth.example"
		if got := handshake(t, server, client); got != ok {
			t.Errorf("accepted: %v, want %v", got, ok)
		}
	}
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
	ca := newAuthority(t)
	cert, key := ca.issue("a")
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

// renew overwrites the files cert and key with a new certificate.
func (a *authority) renew(cert, key, name string) {
	a.t.Helper()
	newCert, newKey := a.issue(name)
	for from, to := range map[string]string{newCert: cert, newKey: key} {
		b, err := os.ReadFile(from)
		a.must(err)
		a.must(os.WriteFile(to, b, 0o600))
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
	ca := newAuthority(t)
	clientCert, clientKey := ca.issue("client-1")
	adminCert, adminKey := ca.issue("admin-1")
	linkCert, linkKey := ca.issue("link-1")
	one := startNode(t, func(o *Options) {
		o.TLSCert, o.TLSKey, o.AdminTLSCert, o.AdminTLSKey = clientCert, clientKey, adminCert, adminKey
		o.ClusterTLSCert, o.ClusterTLSKey, o.ClusterTLSCA = linkCert, linkKey, ca.ca
	})
	joinOne := func(o *Options) {
		o.ClusterTLSCert, o.ClusterTLSKey, o.ClusterTLSCA = linkCert, linkKey, ca.ca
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

	ca.renew(clientCert, clientKey, "client-2")
	ca.renew(adminCert, adminKey, "admin-2")
	ca.renew(linkCert, linkKey, "link-2")
	one.Reload()
	testkit.Wait(t, "three certificates to be read", func() bool { return strings.Count(one.log.String(), "certificate reloaded") == 3 })
	see("2")
	if !one.linked() {
		t.Error("the link ended when the certificate was reloaded")
	}

	ca.must(os.WriteFile(adminCert, []byte("no PEM at all\n"), 0o600))
	ca.renew(clientCert, clientKey, "client-3")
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
	home, away := newAuthority(t), newAuthority(t)
	cert, key := home.issue("server")
	ca := tempFile(t, "")
	trust := func(a *authority) {
		t.Helper()
		b, err := os.ReadFile(a.ca)
		a.must(err)
		a.must(os.WriteFile(ca, b, 0o600))
	}
	trust(home)
	configs, err := loadTLS(&Options{TLSCert: cert, TLSKey: key, TLSRootCAFile: ca, TLSClientAuthPolicy: "require-verify", ClusterTLSCert: cert, ClusterTLSKey: key, ClusterTLSCA: ca})
	home.must(err)
	stranger, err := tls.LoadX509KeyPair(away.issue("stranger"))
	home.must(err)
	dial := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{stranger}}
	for _, step := range []struct {
		trusts *authority
		ok     bool
	}{{home, false}, {away, true}, {home, false}} {
		trust(step.trusts)
		for _, c := range configs.files {
			home.must(c.read())
		}
		for port, server := range map[string]*tls.Config{"clients": configs.clients, "links": configs.cluster} {
			if got := handshake(t, server, dial); got != step.ok {
				t.Errorf("%s: accepted: %v, want %v", port, got, step.ok)
			}
		}
	}
}
