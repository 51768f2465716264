package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// roundsOfThePage returns the config file of each round in docs/security.md, for the folder of m. They include the extra round of nsqjs.
func (m *securedMesh) roundsOfThePage() (configs []string) {
	page := strings.ReplaceAll(readManual(m.t, "security.md"), "/etc/nsqmesh", m.dir)
	options, option := map[string]string{}, regexp.MustCompile("`(\\w+)(.*?)`")
	for _, row := range regexp.MustCompile(`(?m)^\| \d \|(.*?)\|(.*?)\|`).FindAllStringSubmatch(page, -1) {
		for _, set := range option.FindAllStringSubmatch(row[1], -1) {
			options[set[1]] = set[2]
		}
		for _, removed := range option.FindAllStringSubmatch(row[2], -1) {
			delete(options, removed[1])
		}
		config := "lookup_https_address = \"127.0.0.1:0\"\n" // the nodes share a host
		for key, value := range options {
			config += key + value + "\n"
		}
		configs = append(configs, config)
	}
	const forNsqjs = "auth_clients = false"
	if len(configs) != 3 || len(options) != 1 || options["secrets_dir"] == "" || !strings.Contains(readManual(m.t, "appendix/logins.md"), forNsqjs) {
		m.t.Fatalf("%d rounds end with %v, but a new mesh has only secrets_dir", len(configs), options)
	}
	return slices.Insert(configs, 2, configs[2]+forNsqjs)
}

// awaitSecurityAdvice waits until the next steps of the security alerts in status match a pattern.
func (m *securedMesh) awaitSecurityAdvice(pattern string) {
	m.t.Helper()
	testkit.Retry(m.t, func() error {
		_, out, errOut := nsqmesh("", m.withLogin("status", "-o", "json")...)
		var o admin.Overview
		err := json.Unmarshal([]byte(out), &o)
		var advice []string
		for _, a := range o.Alerts {
			if a.Kind == "security" {
				advice = append(advice, a.Next)
			}
		}
		if err != nil || o.Answering != len(m.nodes) || !regexp.MustCompile(pattern).MatchString(strings.Join(advice, "\n")) {
			return fmt.Errorf("status does not advise %q: %s%s", pattern, out, errOut)
		}
		return nil
	})
}

func TestOpenMeshIsSecuredByTheRoundsOfThePage(t *testing.T) {
	long(t)
	programs := libraryPrograms(t)
	m := &securedMesh{t: t, dir: t.TempDir()}
	m.run("", "init", m.dir)
	root, _ := os.ReadFile(m.file("root.token"))
	ca, _ := os.ReadFile(m.file("ca.pem"))
	m.root = string(root)
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM(ca)
	var seeds []string
	for _, name := range []string{"a", "b", "c", "sidecar"} {
		own := []string{"--node-name=" + name, fmt.Sprint("--sidecar=", name == "sidecar"), "--https-address=" + freeAddress(t), "--msg-timeout=2s"}
		n := startNode(t, t.TempDir(), slices.Concat(fixedPorts(t), seeds, own)...)
		m.nodes, seeds = append(m.nodes, n), append(seeds, "--gossip-seed="+n.addr.Gossip)
	}
	waitForNodes(t, len(m.nodes), m.nodes...)
	post(t, m.nodes[0].nsqd("/policy/set?pattern=payments"), `{"replicas":3}`)
	traffic := newTeamTraffic(t, m.nodes, &tls.Config{RootCAs: authorities}, "clicks", "payments")
	token := m.editUsers("create", "--token", "app", "operator")
	app := traffic.join(owedChannel, token)

	advice := []string{"^.*restart a, b, c, sidecar .*=use.*$", "^.*restart a, b, c, sidecar .*without.*$", "^$", "^$"}
	for round, config := range m.roundsOfThePage() {
		for _, n := range m.nodes {
			n.stop()
			n.start("--config=" + tempFile(t, config))
			m.asRoot("mesh", "--check", "--expect=3", "--wait=50s")
		}
		m.awaitSecurityAdvice(advice[round])
		app.awaitMessages()
		for _, p := range programs { // during a round, one setting meets nodes of that round and of the one before
			p.mustWorkAt(t, m.nodes[0], m.nodes[3])
			p.reconfigure(round+1, m.file("ca.pem"), token)
			p.mustWorkAt(t, m.nodes[0], m.nodes[3])
		}
	}
	traffic.finish()

	stranger := newNode(t, t.TempDir(), append(seeds, "--node-name=stranger")...)
	stranger.launch(nil)
	testkit.Wait(t, "the refusal of a node without the key", func() bool { return strings.Contains(stranger.Log.String(), "encryption is not configured") })
	if members := m.asRoot("mesh"); strings.Contains(members, "stranger") {
		t.Errorf("a node without the key has joined:\n%s", members)
	}
}
