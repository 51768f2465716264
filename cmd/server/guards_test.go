package server

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/keyring"
	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func addAdmin(t *testing.T, file, name string) (token string) {
	noError(t, access.AddToken(file, name, access.Admin, func(made string) error { token = made; return nil }))
	return token
}

// awaitWords waits until an answer has all the words, and returns it.
func awaitWords(t *testing.T, token, url string, words ...string) (text string) {
	t.Helper()
	testkit.Retry(t, func() error {
		_, text = call(t, token, "GET", url, "")
		for _, word := range words {
			if !strings.Contains(text, word) {
				return fmt.Errorf("%s lacks %q: %s", url, word, text)
			}
		}
		return nil
	})
	return text
}

// callTLS is call over HTTPS, without a token.
func callTLS(t *testing.T, method, url, body string, shown ...tls.Certificate) (int, string) {
	t.Helper()
	req, err := http.NewRequest(method, "https://"+url, strings.NewReader(body))
	noError(t, err)
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: shown}, DisableKeepAlives: true}
	answer, err := transport.RoundTrip(req)
	noError(t, err)
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return answer.StatusCode, string(text)
}

func TestAWeakerNodeIsNamed(t *testing.T) {
	t.Parallel()
	users, stale := filepath.Join(t.TempDir(), "users"), tempFile(t, "")
	root := addAdmin(t, users, "root")
	certtest.Copy(t, stale, users)
	addAdmin(t, stale, "anna")
	key, oldKey := base64.StdEncoding.EncodeToString(keyring.NewKey()), keyring.NewKey()
	ca := certtest.New(t)
	ca.Until = time.Now().Add(time.Hour)
	a := startNode(t, func(o *Options) {
		o.NodeName, o.AuthFile, o.AuthClients, o.GossipKeyFile = "a", users, true, tempFile(t, key)
		o.TLSCert, o.TLSKey = ca.Issue("a")
	}).Addresses()
	b := startNode(t, func(o *Options) {
		o.NodeName, o.AuthFile, o.GossipSeeds = "b", stale, []string{a.Gossip}
		o.GossipKeyFile = tempFile(t, key+"\n"+base64.StdEncoding.EncodeToString(oldKey))
	})
	noError(t, os.WriteFile(stale, []byte("a typo\n"), 0o600))
	b.Reload()

	for _, url := range []string{a.LookupHTTP + "/mesh", a.AdminHTTP + "/api/v1/overview"} {
		awaitWords(t, root, url, "nodes differ in the users", "--auth-clients: not set on b; set on a",
			keyring.Fingerprint(oldKey)+" on b", "b failed to reload the users", "--tls-cert expires")
	}
	awaitWords(t, root, a.HTTP+"/metrics", `nsqmesh_weak_nodes{kind="differs",option="auth-file"} 1`,
		fmt.Sprint(`nsqmesh_certificate_expiry_timestamp_seconds{option="tls-cert"} `, float64(ca.Until.Unix())))
	if _, text := call(t, "", "GET", a.LookupHTTP+"/mesh", ""); strings.Contains(text, "weaknesses") {
		t.Errorf("a stranger is told: %s", text)
	}
	b.stop()
	testkit.Wait(t, "a node that is down to be left out", func() bool {
		_, text := call(t, root, "GET", a.LookupHTTP+"/mesh", "")
		return !strings.Contains(text, "differ")
	})
}

func TestPlainPortsShowNoBodyIfTLSIsRequiredEverywhere(t *testing.T) {
	for required, shown := range map[TLSRequired]bool{TLSRequiredTCP: true, TLSRequiredEverywhere: false} {
		a := startNode(t, func(o *Options) {
			o.TLSCert, o.TLSKey = certtest.New(t).Issue("node")
			o.TLSRequired = required
		}).Addresses()
		for _, path := range []string{"/topic/create?", "/channel/create?channel=c&", "/pub?"} {
			callTLS(t, "POST", a.HTTPS+path+"topic=orders", privateBody)
		}
		awaitWords(t, "", a.LookupHTTP+"/lookup?topic=orders", `"c"`)
		_, port, _ := net.SplitHostPort(a.HTTPS)
		const find, peek, page = "/messages/find?topic=orders", "/api/v1/topics/orders/channels/c/messages", "/messages?topic=orders&channel=c"
		for url, hint := range map[string]string{
			a.HTTP + find: port, a.HTTP + "/channel/peek?topic=orders&channel=c": port, a.LookupHTTP + find: port,
			a.AdminHTTP + peek: port, a.AdminHTTP + "/api/v1/messages?topic=orders": port, a.AdminHTTP + page: "--admin-tls-cert",
			a.HTTP + peek: port, a.LookupHTTP + peek: port,
			a.AdminHTTP + nodehttp.LookupdPath + find: port, a.AdminHTTP + nodehttp.NsqdPath + nodehttp.Self + find: port,
		} {
			testkit.Retry(t, func() error {
				if status, text := call(t, "", "GET", url, ""); showsBody(text) != shown || (!shown && !strings.Contains(text, hint)) {
					return fmt.Errorf("with TLSRequired %d, %s: %d %s", required, url, status, text)
				}
				return nil
			})
		}
		if status, text := callTLS(t, "GET", a.HTTPS+find, ""); !showsBody(text) {
			t.Errorf("over HTTPS: %d %s", status, text)
		}
	}
}

func TestOnlyCertificatesOfTheClientAuthorityLogIn(t *testing.T) {
	nodes, clients, users := certtest.New(t), certtest.New(t), filepath.Join(t.TempDir(), "users")
	noError(t, access.AddUser(users, "dashboard", access.Viewer, ""))
	a := startNode(t, func(o *Options) {
		o.TLSCert, o.TLSKey = nodes.Issue("node")
		o.TLSRootCAFile, o.AuthFile, o.AuthClients, o.AuthClientCAFile = nodes.File, users, true, clients.File
	}).Addresses()
	for _, c := range []struct {
		ca                 *certtest.Authority
		name, method, path string
		want               int
	}{
		{clients, "dashboard", "GET", "/stats", 200},
		{clients, "dashboard", "POST", "/topic/create?topic=orders", 403},
		{clients, "unknown", "GET", "/stats", 401},
		{nodes, "dashboard", "GET", "/stats", 401},
	} {
		pair, err := tls.LoadX509KeyPair(c.ca.Issue(c.name))
		noError(t, err)
		if status, text := callTLS(t, c.method, a.HTTPS+c.path, "", pair); status != c.want {
			t.Errorf("%s for %s: %d %s, want %d", c.path, c.name, status, text, c.want)
		}
	}
}

func TestARemovedAuthorityEndsOnlyTheLinksOfTheNodeThatWasLeftOut(t *testing.T) {
	t.Parallel()
	old, next := certtest.New(t), certtest.New(t)
	var nodes []testNode
	for _, name := range []string{"a", "b", "out"} {
		nodes = append(nodes, startNode(t, func(o *Options) {
			o.NodeName, o.ClusterTLSCA = name, tempFile(t, "")
			o.ClusterTLSCert, o.ClusterTLSKey = old.Issue(name)
			certtest.Copy(t, o.ClusterTLSCA, old.File, next.File)
			for _, n := range nodes {
				o.GossipSeeds = append(o.GossipSeeds, n.Addresses().Gossip)
			}
		}))
	}
	a, b := nodes[0], nodes[1]
	testkit.Wait(t, "links", func() bool { return a.mesh.Stats().Links == 2 })
	listener := b.mesh.StreamListener("test")
	stream, err := a.mesh.DialStream(t.Context(), b.id, "test")
	noError(t, err)
	defer stream.Close()
	otherEnd, err := listener.Accept()
	noError(t, err)
	defer otherEnd.Close()

	next.Renew(b.opts.ClusterTLSCert, b.opts.ClusterTLSKey, "b")
	b.Reload()
	testkit.Wait(t, "the new certificate", func() bool { return strings.Contains(b.log.String(), "certificate reloaded") })
	certtest.Copy(t, a.opts.ClusterTLSCA, next.File)
	testkit.Wait(t, "the end of the link", func() bool {
		return !slices.ContainsFunc(a.mesh.Members(), func(m gossip.Member) bool { return m.Name == "out" && m.Linked })
	})
	a.mesh.ReviewSessions() // the node's own review of b may not have ended
	_, err = stream.Write([]byte{1})
	noError(t, err)
}

func TestABackupIsAnEvent(t *testing.T) {
	users := filepath.Join(t.TempDir(), "users")
	token := addAdmin(t, users, "nightly")
	n := startNode(t, func(o *Options) { o.AuthFile = users })
	at := n.Addresses().HTTP
	call(t, "", "GET", at+"/backup?hold=refused.1", "")
	for _, hold := range []string{"", "a.1", "a.2"} {
		call(t, token, "GET", at+"/backup?hold="+hold, "")
	}
	events := awaitWords(t, token, at+"/audit", `"who":"nightly"`)
	if strings.Count(events, `"kind":"backup"`) != 1 || strings.Count(n.log.String(), "backup started") != 1 {
		t.Errorf("want one event and one line in the log, got %s", events)
	}
	call(t, token, "POST", at+"/backup/done?error=a+node+is+down", "")
	events = awaitWords(t, token, at+"/audit", "a node is down")
	if !strings.Contains(events, `"kind":"backup-failed"`) || n.node.LastBackup.Age() != 0 {
		t.Errorf("a failed backup counts as a good one: %s", events)
	}
	call(t, token, "POST", at+"/backup/done?age=1s", "")
	awaitWords(t, token, at+"/audit", "stored a complete backup")
}
