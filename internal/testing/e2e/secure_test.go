package e2e

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// securedMesh is a mesh with the files of docs/appendix/certificates.md, and certificates for its links.
type securedMesh struct {
	t     *testing.T
	dir   string
	nodes []*process
	root  string // the token of the first admin
}

func newSecuredMesh(t *testing.T, ca *certtest.Authority) *securedMesh {
	m := &securedMesh{t: t, dir: t.TempDir()}
	ca.Renew(m.file("cert"), m.file("key"), "first")
	certtest.Copy(t, m.file("ca.pem"), ca.File)
	m.run("", "keyring", "generate", "--file="+m.file("keys"))
	m.root = m.editUsers("create", "--token", "root", "admin")
	return m
}

func (m *securedMesh) file(name string) string { return filepath.Join(m.dir, name) }

func (m *securedMesh) flags() []string {
	cert, key, ca := m.file("cert"), m.file("key"), m.file("ca.pem")
	return []string{
		"--gossip-key-file=" + m.file("keys"), "--auth-file=" + m.file("users"), "--auth-clients", "--lookup-tcp-address=",
		"--tls-cert=" + cert, "--tls-key=" + key, "--tls-root-ca-file=" + ca, "--tls-required=true", "--lookup-https-address=127.0.0.1:0",
		"--admin-tls-cert=" + cert, "--admin-tls-key=" + key, "--cluster-tls-cert=" + cert, "--cluster-tls-key=" + key, "--cluster-tls-ca=" + ca,
	}
}

func (m *securedMesh) run(input string, args ...string) string {
	m.t.Helper()
	status, out, errOut := nsqmesh(input, args...)
	if status != 0 {
		m.t.Fatalf("%v: %s%s", args, out, errOut)
	}
	return strings.TrimSpace(out)
}

func (m *securedMesh) editUsers(args ...string) string {
	m.t.Helper()
	return m.run("", append([]string{"user", "--file=" + m.file("users")}, args...)...)
}

// asRoot runs a command against the first node.
func (m *securedMesh) asRoot(args ...string) string {
	m.t.Helper()
	return m.run("", m.withLogin(args...)...)
}

func (m *securedMesh) withLogin(args ...string) []string {
	return append(args, "--token-file="+tempFile(m.t, m.root),
		"--lookupd-http-address="+m.nodes[0].addr.LookupHTTP, "--http-client-tls-root-ca-file="+m.file("ca.pem"))
}

// awaitAgreement waits until the mesh is whole and all nodes are guarded alike.
func (m *securedMesh) awaitAgreement() {
	m.t.Helper()
	testkit.Retry(m.t, func() error {
		out := m.asRoot("mesh", "--check", fmt.Sprint("--expect=", len(m.nodes)), "--wait=50s")
		if strings.Contains(out, "warning") {
			return fmt.Errorf("the check says:\n%s", out)
		}
		return nil
	})
}

// reload makes nodes read their files, one after another.
func (m *securedMesh) reload(nodes ...*process) {
	for _, n := range nodes {
		reloads := func() int { return strings.Count(n.Log.String(), "gossip keys reloaded") }
		before := reloads()
		n.Signal(syscall.SIGHUP)
		testkit.Wait(m.t, "a reload", func() bool { return reloads() > before })
	}
}

func (m *securedMesh) changeGossipKey() {
	file := "--file=" + m.file("keys")
	m.run(m.run("", "keyring", "generate"), "keyring", "add", file)
	m.reload(m.nodes[0])
	if out := m.asRoot("mesh", "--check", "--wait=50s"); !strings.Contains(out, "nodes differ in the gossip keys") {
		m.t.Errorf("while one node has another key, the check says:\n%s", out)
	}
	m.reload(m.nodes[1:]...)
	ids := keyIDs(m.t, m.file("keys"))
	m.run("", "keyring", "use", file, ids[1])
	m.reload(m.nodes...)
	m.run("", "keyring", "remove", file, ids[0])
	m.reload(m.nodes...)
}

func (m *securedMesh) changeAuthority(old, next *certtest.Authority) {
	certtest.Copy(m.t, m.file("ca.pem"), old.File, next.File)
	m.reload(m.nodes...)
	next.Renew(m.file("cert"), m.file("key"), "second")
	m.reload(m.nodes...)
	certtest.Copy(m.t, m.file("ca.pem"), next.File)
	m.reload(m.nodes...)
}

// awaitPages waits until the pages of the first node show a certificate of that authority, and reach all nodes.
func (m *securedMesh) awaitPages(ca *certtest.Authority) {
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: certtest.Pool(ca)}, DisableKeepAlives: true}
	testkit.Retry(m.t, func() error {
		req, _ := http.NewRequest(http.MethodGet, "https://"+m.nodes[0].addr.AdminHTTP+"/api/v1/overview", nil)
		req.Header.Set("Authorization", "Bearer "+m.root)
		answer, err := transport.RoundTrip(req)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if text, _ := io.ReadAll(answer.Body); !strings.Contains(string(text), fmt.Sprint(`"answering":`, len(m.nodes))) {
			return fmt.Errorf("the overview says %s", text)
		}
		return nil
	})
}

func TestAMeshIsSecuredAndChangesAllSecretsUnderTraffic(t *testing.T) {
	long(t)
	old, next := certtest.New(t), certtest.New(t)
	m := newSecuredMesh(t, old)
	for range 3 {
		flags := append(fixedPorts(t), "--msg-timeout=2s")
		for _, n := range m.nodes {
			flags = append(flags, "--gossip-seed="+n.addr.Gossip)
		}
		m.nodes = append(m.nodes, startNode(t, t.TempDir(), flags...))
	}
	waitForNodes(t, 3, m.nodes...)
	post(t, m.nodes[0].nsqd("/policy/set?pattern=payments"), `{"replicas":3}`)
	traffic := newTeamTraffic(t, m.nodes, &tls.Config{RootCAs: certtest.Pool(old, next)}, "clicks", "payments")
	stranger := traffic.join("stranger", "")
	app := traffic.join(owedChannel, m.editUsers("create", "--token", "app", "operator"))

	for _, n := range m.nodes {
		n.stop()
		n.start(m.flags()...)
	}
	stranger.forbid()
	m.awaitAgreement()
	anna := traffic.join("anna", m.asRoot("user", "create", "--token", "anna", "operator"))

	m.changeGossipKey()
	app.awaitMessages()
	m.changeAuthority(old, next)
	renewed := traffic.join(owedChannel, m.asRoot("user", "create", "--token", "app2", "operator"))
	m.editUsers("delete", "app")
	m.root = m.editUsers("create", "--token", "--replace", "root", "admin")
	m.reload(m.nodes...)
	app.forbid()

	away := m.nodes[2]
	away.stop()
	waitForNodes(t, 2, m.nodes[:2]...)
	m.asRoot("user", "delete", "anna")
	anna.forbid()
	away.start(m.flags()...)
	m.awaitAgreement()
	m.awaitPages(next) // they need a new connection to that node
	renewed.awaitMessages()
	traffic.finish()
}

func TestStockNsqadminLogsInWithACertificate(t *testing.T) {
	long(t)
	m, clients := newSecuredMesh(t, certtest.New(t)), certtest.New(t)
	m.editUsers("create", "--no-password", "nsqadmin", "admin")
	m.nodes = startMesh(t, 2, append(m.flags(), "--auth-client-ca-file="+clients.File)...)
	m.run("hello", m.withLogin("pub", "orders")...)
	start := func(ca *certtest.Authority) *process {
		cert, key := ca.Issue("nsqadmin")
		address := freeAddress(t)
		return startDaemon(t, stockProgram("nsqadmin"), address, "--http-address="+address, "--lookupd-http-address="+m.nodes[0].addr.LookupHTTP,
			"--http-client-tls-root-ca-file="+m.file("ca.pem"), "--http-client-tls-cert="+cert, "--http-client-tls-key="+key)
	}
	nsqadmin := start(clients)
	for _, c := range []struct{ method, path, body, want string }{
		{"GET", "topics", "", `["orders"]`},
		{"POST", "topics", `{"topic":"orders","channel":"billing"}`, ""},
		{"POST", "topics/orders/billing", `{"action":"pause"}`, ""},
		{"GET", "topics/orders/billing", "", `"paused":true`},
		{"GET", "topics/orders", "", `"depth":1`},
		{"GET", "nodes/" + m.nodes[1].addr.HTTP, "", ""},
		{"GET", "counter", "", "orders:billing"},
		{"DELETE", "topics/orders", "", ""},
		{"GET", "topics", "", `"topics":null`},
	} {
		testkit.Retry(t, func() error {
			status, text := request(c.method, nsqadmin.nsqd("/api/"+c.path), strings.NewReader(c.body))
			if status != http.StatusOK || !strings.Contains(text, c.want) || !strings.Contains(text, `"message":""`) {
				return fmt.Errorf("%v: %d %s", c, status, text)
			}
			return nil
		})
	}
	if status, text := request("GET", start(certtest.New(t)).nsqd("/api/topics"), nil); status == http.StatusOK {
		t.Errorf("with a certificate of another authority: %s", text)
	}
}
