package server

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/secretsdir"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func TestSecretsDirSuppliesOnlyDefaults(t *testing.T) {
	in := func(name string) string { return filepath.Join("dir", name) }
	withCertificate := func(o *Options) {
		o.GossipKeyFile, o.TLSMinVersion = in("gossip.keys"), tls.VersionTLS12
		o.TLSCert, o.TLSKey, o.TLSRootCAFile = in("ca.pem"), in("ca.key"), in("ca.pem")
	}
	secured := func(o *Options) {
		withCertificate(o)
		o.AuthFile, o.AuthClients, o.LookupTCPAddress, o.TLSRequired = in("users"), true, "", TLSRequiredEverywhere
		o.AdminTLSCert, o.AdminTLSKey, o.LookupHTTPSAddress = o.TLSCert, o.TLSKey, "0.0.0.0:4162"
	}
	nothing := func(*Options) {}
	for name, c := range map[string]struct{ given, base, also func(*Options) }{
		"nothing else": {nothing, secured, nothing},
		"a key step":   {func(o *Options) { o.GossipKeyStep = "use" }, withCertificate, nothing},
		"other files":  {func(o *Options) { o.AuthFile, o.GossipKeyFile, o.TLSRootCAFile = "u", "k", "a" }, secured, nothing},
		"other values": {func(o *Options) { o.TLSRequired, o.TLSMinVersion = TLSRequiredTCP, tls.VersionTLS13 }, secured, nothing},
		"a certificate": {func(o *Options) { o.TLSCert, o.TLSKey = "c", "k" }, secured,
			func(o *Options) { o.AdminTLSCert, o.AdminTLSKey, o.TLSRootCAFile = "c", "k", "" }},
		"lookups on loopback": {func(o *Options) { o.LookupHTTPAddress = "127.0.0.1:4161" }, secured,
			func(o *Options) { o.LookupHTTPSAddress = "127.0.0.1:4162" }},
		"defaults that are given": {func(o *Options) { o.Given = []string{"auth-clients", "tls-required"} }, secured,
			func(o *Options) {
				o.AuthClients, o.TLSRequired, o.LookupTCPAddress = false, TLSNotRequired, "0.0.0.0:4160"
			}},
	} {
		got, want := Defaults(), Defaults()
		got.SecretsDir, want.SecretsDir = "dir", "dir"
		c.given(&got)
		got.ApplySecretsDir()
		got.ApplySecretsDir()
		c.base(&want)
		c.given(&want)
		c.also(&want)
		if got.OptionalAddresses = nil; !reflect.DeepEqual(got, want) {
			t.Errorf("with %s:\ngot  %+v\nwant %+v", name, got, want)
		}
	}
}

// askSecured sends a request to a node's HTTPS port, and verifies the node under a name. It returns 0 if the handshake fails.
func askSecured(n testNode, authorities []byte, name, token string, shown ...tls.Certificate) int {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(authorities)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool, ServerName: name, Certificates: shown}, DisableKeepAlives: true}
	req, _ := http.NewRequest(http.MethodGet, "https://"+n.Addresses().HTTPS+"/stats", nil)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	answer, err := transport.RoundTrip(req)
	if err != nil {
		return 0
	}
	answer.Body.Close()
	return answer.StatusCode
}

// newSecrets returns a new folder of secrets, and a function that reads its files.
func newSecrets(t *testing.T) (dir string, read func(name string) []byte) {
	dir = t.TempDir()
	noError(t, secretsdir.Create(dir))
	return dir, func(name string) []byte {
		content, err := os.ReadFile(filepath.Join(dir, name))
		noError(t, err)
		return content
	}
}

func TestEmbeddedNodesAreSecuredByAFolderAndChangeTheirAuthority(t *testing.T) {
	dir, read := newSecrets(t)
	start := func(seeds ...string) testNode {
		return startNode(t, func(o *Options) {
			o.SecretsDir, o.GossipSeeds, o.HTTPSAddress, o.ExternalAddresses = dir, seeds, "127.0.0.1:0", []string{"mq.example:4150"}
		})
	}
	a := start()
	b := start(a.Addresses().Gossip)
	old, token := read("ca.pem"), strings.TrimSpace(string(read("root.token")))
	testkit.Wait(t, "a mesh", a.linked)
	host, _ := os.Hostname()
	for name, want := range map[string]int{"127.0.0.1": 200, "localhost": 200, host: 200, "mq.example": 200, "other.example": 0} {
		if got := askSecured(b, old, name, token); got != want {
			t.Errorf("as %s: got %d, want %d", name, got, want)
		}
	}
	if got := askSecured(a, old, "localhost", ""); got != http.StatusUnauthorized {
		t.Errorf("without a token: got %d", got)
	}
	if found := a.securityMonitor.weaknesses(); len(found) > 0 {
		t.Errorf("a new mesh has %+v", found)
	}

	_, readNext := newSecrets(t)
	next := readNext("ca.pem")
	noError(t, os.WriteFile(filepath.Join(dir, "ca.pem"), slices.Concat(old, next), 0o600))
	noError(t, os.WriteFile(filepath.Join(dir, "ca.key"), readNext("ca.key"), 0o600))
	testkit.Wait(t, "certificates of the new authority, and no alert", func() bool {
		return askSecured(a, next, "localhost", token) == 200 && askSecured(b, next, "localhost", token) == 200 &&
			len(a.securityMonitor.weaknesses()) == 0
	})
}

func TestANodesCertificateIsNoLogin(t *testing.T) {
	dir, read := newSecrets(t)
	n := startNode(t, func(o *Options) {
		o.SecretsDir, o.HTTPSAddress, o.NodeName, o.AuthClientCAFile = dir, "127.0.0.1:0", "mq1", filepath.Join(dir, "ca.pem")
	})
	own, _ := n.tls.clients.GetCertificate(nil)
	if got := askSecured(n, read("ca.pem"), "localhost", "", *own); got != http.StatusUnauthorized {
		t.Errorf("got %d", got)
	}
	if name := own.Leaf.Subject.CommonName; access.ValidName(name) {
		t.Errorf("a user could be called %s", name)
	}
}
