package server

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin/pages"
	"github.com/nsqmesh/nsqmesh/cmd/internal/keyring"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// keyedMesh starts nodes that have a gossip key, and a users file with an admin.
type keyedMesh struct {
	t          *testing.T
	dir, admin string
}

func newKeyedMesh(t *testing.T) *keyedMesh {
	m := &keyedMesh{t: t, dir: t.TempDir()}
	os.WriteFile(filepath.Join(m.dir, "keys"), []byte(base64.StdEncoding.EncodeToString(keyring.NewKey())), 0o600)
	access.AddToken(filepath.Join(m.dir, "users"), "root", access.Admin, func(token string) error { m.admin = token; return nil })
	return m
}

// start starts the node with a name, on the disk that it had before.
func (m *keyedMesh) start(name string, seeds ...string) testNode {
	return startNode(m.t, func(o *Options) {
		o.AuthFile, o.GossipKeyFile, o.DataPath = filepath.Join(m.dir, "users"), filepath.Join(m.dir, "keys"), filepath.Join(m.dir, name)
		o.AuthClients, o.NodeName, o.GossipSeeds = true, name, seeds
		os.MkdirAll(o.DataPath, 0o700)
	}, func(s *Server) { s.seedTimeout = testkit.Patience })
}

func (m *keyedMesh) change(n testNode, verb, name string) (token string, report api.UserChanged) {
	m.t.Helper()
	token, login := access.NewToken()
	body, _ := json.Marshal(api.UserChange{Verb: verb, User: api.User{Name: name, Role: "operator", Login: login.Way}, Hash: login.Hash})
	status, text := call(m.t, m.admin, "POST", n.Addresses().AdminHTTP+"/api/v1/users", string(body))
	if err := json.Unmarshal([]byte(text), &report); err != nil || status != http.StatusOK {
		m.t.Fatalf("%s %s: %d %s", verb, name, status, text)
	}
	return token, report
}

func letsIn(t *testing.T, n testNode, token string) bool {
	status, _ := call(t, token, "GET", n.Addresses().HTTP+"/stats", "")
	return status == http.StatusOK
}

func TestUsersOfTheMeshReachEveryNode(t *testing.T) {
	m := newKeyedMesh(t)
	a := m.start("a")
	anna, _ := m.change(a, "create", "anna")
	b := m.start("b", a.Addresses().Gossip)
	consumer, err := subscribe(t, b, anna, "orders", "billing")
	if err != nil {
		t.Fatalf("a new node does not know her: %v", err)
	}
	anna, _ = m.change(a, "replace", "anna")
	if got := consumer.next(); !strings.HasPrefix(got, "E_AUTH_FAILED") || !letsIn(t, b, anna) {
		t.Fatalf("got %q for the old token, want it out and the new one in", got)
	}

	b.stop()
	if _, report := m.change(a, "delete", "anna"); report.Nodes != 1 || len(report.Missing) != 1 || report.Missing[0].Node != "b" {
		t.Errorf("got %+v, want b to be named", report)
	}
	bob, _ := m.change(a, "create", "bob")
	b = m.start("b", a.Addresses().Gossip)
	if letsIn(t, b, anna) || !letsIn(t, b, bob) || letsIn(t, a, anna) {
		t.Error("the old disk decides who gets in")
	}

	shown, at := a.log.String()+b.log.String(), a.Addresses()
	for _, target := range []string{at.LookupHTTP + "/debug", at.LookupHTTP + "/mesh", at.HTTP + "/backup", at.HTTP + "/audit", at.AdminHTTP + "/api/v1/users", at.AdminHTTP + "/users"} {
		_, text := call(t, m.admin, "GET", target, "")
		shown += text
	}
	if strings.Contains(shown, a.users.ByToken(bob).Login().Hash) || !strings.Contains(shown, "deleted anna on 1 node; b ") {
		t.Errorf("want the event and no hash in %s", shown)
	}
	for _, port := range []string{at.HTTP, at.LookupHTTP, at.AdminHTTP} {
		if status, text := call(t, bob, "POST", port+"/api/v1/users", `{"verb":"set","name":"bob","role":"admin"}`); status != http.StatusForbidden {
			t.Errorf("an operator changes users: %d %s", status, text)
		}
	}
}

func TestUsersDoNotChangeInAMeshoutAKey(t *testing.T) {
	m := newSharedMesh(t)
	status, text := call(t, m.admin, "POST", m.a.Addresses().AdminHTTP+"/api/v1/users", `{"verb":"delete","name":"team"}`)
	if status != http.StatusBadRequest || !strings.Contains(text, "--gossip-key-file") {
		t.Errorf("got %d %s", status, text)
	}
}

func TestThePageCreatesAndDeletesAUser(t *testing.T) {
	m := newKeyedMesh(t)
	n := m.start("a")
	submit := func(form url.Values) string {
		req := httptest.NewRequest("POST", "/users", strings.NewReader(form.Encode()))
		req.Header = http.Header{"Authorization": {"Bearer " + m.admin}, "Content-Type": {"application/x-www-form-urlencoded"}}
		page := httptest.NewRecorder()
		n.admin.Handler(pages.New(n.admin).Handler()).ServeHTTP(page, req)
		return page.Body.String()
	}
	create := url.Values{"verb": {"create"}, "name": {"anna"}, "role": {"nobody"}, "grants": {"view=a\r\nconsume=b:c"}, "login": {"token"}}
	token := regexp.MustCompile(`nsq_\w+`).FindString(submit(create))
	if again := submit(create); !letsIn(t, n, token) || !strings.Contains(again, "the user exists") || !strings.Contains(again, "consume=b:c") {
		t.Errorf("want the first token to work, and the form again: %s", again)
	}
	if page := submit(url.Values{"verb": {"delete"}, "name": {"anna"}}); letsIn(t, n, token) || !strings.Contains(page, "Deleted anna on 1 node.") {
		t.Errorf("she is not deleted: %s", page)
	}
}
