package server

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// addUser adds a user to a users file, and returns her token.
func addUser(t *testing.T, file, name string, role access.Role, grants ...access.Grant) (token string) {
	t.Helper()
	if err := access.AddToken(file, name, role, func(made string) error { token = made; return nil }, grants...); err != nil {
		t.Fatal(err)
	}
	return token
}

// oneValue is an httpapi.Config whose options all have the same value.
type oneValue struct {
	noConfig
	value any
}

func (c oneValue) Get(string) (any, bool) { return c.value, true }

func withSecretURLs(o *Options) {
	urls := []string{"http://nsq:private@auth/a", "nsq:private@auth:80", "https://private@auth", "http://auth/?key=private", "http://auth?a=b@private"}
	o.Config = func(Options, func([]string)) httpapi.Config { return oneValue{value: urls} }
}

func recordCancel(n testNode) {
	entry, _ := json.Marshal(admin.AuditEntry{Via: "old", Action: admin.Action{Kind: admin.CancelJob, Topic: "pay", Name: "private"}})
	n.admin.KeepCopies(entry)
}

func TestViewerSeesNoJobIDAndNoPassword(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "users")
	root, viewer := addUser(t, file, "root", access.Admin), addUser(t, file, "viewer", access.Viewer)
	publisher := addUser(t, file, "form", access.Nobody, grant(t, "publish", "pay"), grant(t, "consume", "shop"))
	worker := addUser(t, file, "worker", access.Nobody, grant(t, "consume", "pay:mail"))
	n := startNode(t, func(o *Options) { o.AuthFile, o.AuthClients = file, true; withSecretURLs(o) })
	at := n.Addresses()
	mustPost(t, root, at.HTTP+"/policy/set?pattern=pay", `{"replace":"/id"}`)
	mustPost(t, root, at.HTTP+"/pub?topic=pay", `{"id":"private"}`)
	job := receiveOne(t, root, at.HTTP+"/receive?topic=pay&channel=mail")
	mustPost(t, root, at.HTTP+"/api/v1/actions", `{"kind":"cancel-job","topic":"pay","ids":["`+job.ID+`"]}`)
	recordCancel(n)
	wantSecret := func(token, url string, want bool) {
		t.Helper()
		if got := strings.Contains(wantAnswer(t, token, "GET", url, 200), "private"); got != want {
			t.Errorf("%s shows the secret: %t, want %t", url, got, want)
		}
	}
	for _, url := range []string{at.HTTP + "/api/v1/audit", at.AdminHTTP + "/events"} {
		wantSecret(viewer, url, false)
		wantSecret(publisher, url, false)
		wantSecret(worker, url, true)
	}
	for _, port := range []string{at.HTTP, at.AdminHTTP + "/api/v1/via/nsqd/self"} {
		wantSecret(viewer, port+"/config/auth_http_addresses", false)
		wantSecret(root, port+"/config/auth_http_addresses", true)
	}
}

func TestStrangerReadsTheLogOfANodeWithoutJobIDs(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(o *Options) { o.AuthHTTPAddresses = []string{"127.0.0.1:1"} }) // no request has a token to check
	recordCancel(n)
	if text := wantAnswer(t, "", "GET", n.Addresses().HTTP+"/audit", 200); strings.Contains(text, "private") || !strings.Contains(text, "cancel-job") {
		t.Errorf("got %s", text)
	}
}

func TestReadOnlyPagesFetchNoPasswordFromAnotherNode(t *testing.T) {
	t.Parallel()
	other := startNode(t, withSecretURLs).Addresses()
	n := startNode(t, func(o *Options) { o.AdminReadOnly, o.GossipSeeds = true, []string{other.Gossip} })
	config := n.Addresses().AdminHTTP + "/api/v1/via/nsqd/" + other.HTTP + "/config/"
	testkit.Wait(t, "the other node's answer", func() bool {
		status, _ := call(t, "", "GET", config+"max_msg_size", "")
		return status == 200
	})
	wantAnswer(t, "", "GET", config+"auth_http_addresses", 502)
}
