package server

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func wantAnswer(t *testing.T, token, method, url string, want int) string {
	t.Helper()
	status, text := call(t, token, method, url, "")
	if status != want {
		t.Errorf("%s %s: got %d %s, want %d", method, url, status, text, want)
	}
	return text
}

// upgradeStatus returns the status with which a port answers a request for the TCP protocol.
func upgradeStatus(t *testing.T, address string) int {
	t.Helper()
	req, _ := http.NewRequest("GET", "http://"+address+"/api/v1/via/tcp", nil)
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"nsq"}}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	return resp.StatusCode
}

func TestRequestsArePassedOnOnlyToMembersAndWithTheCallersRights(t *testing.T) {
	m := newSharedMesh(t)
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a request has left the mesh") }))
	defer other.Close()
	b := m.b.Addresses()
	for _, port := range []string{b.HTTP, b.LookupHTTP, b.AdminHTTP} {
		api := port + "/api/v1"
		toA := api + "/via/nsqd/" + m.a.Addresses().HTTP
		wantAnswer(t, m.admin, "GET", toA+"/backup", 200)
		wantAnswer(t, m.admin, "GET", api+"/via/nsqd/"+other.Listener.Addr().String()+"/stats", 502)
		wantAnswer(t, m.admin, "GET", toA+"/no-such-path", 404)
		wantAnswer(t, m.admin, "PUT", toA+"/config/log_level", 404)
		wantAnswer(t, m.team, "POST", toA+"/topic/pause?topic=invoices", 200)
		for _, url := range []string{toA + "/backup", toA + "/topic/peek?topic=salaries", api + "/listing?topic=salaries", api + "/traffic?topic=salaries"} {
			wantAnswer(t, m.team, "GET", url, 403)
			wantAnswer(t, "", "GET", url, 401)
		}
		for _, path := range []string{"/listing?with=consumers", "/traffic", "/audit", "/via/lookupd/topics", "/via/nsqd/self/stats"} {
			if text := wantAnswer(t, m.team, "GET", api+path, 200); strings.Contains(text, "salaries") {
				t.Errorf("%s shows a topic of others: %s", path, text)
			}
		}
	}
}

// With only a users file, the API ports are open to strangers in part, and the pages are not.
func TestEachPortKeepsItsOwnRulesForTheWholeMesh(t *testing.T) {
	file, team := filepath.Join(t.TempDir(), "users"), ""
	if err := access.AddToken(file, "team", access.Nobody, func(token string) error { team = token; return nil }, grant(t, "manage", "invoices*")); err != nil {
		t.Fatal(err)
	}
	at := startNode(t, func(o *Options) { o.AuthFile = file }).Addresses()
	mustPost(t, "", at.LookupHTTP+"/api/v1/via/nsqd/self/pub?topic=salaries", privateBody)
	mustPost(t, "", at.HTTP+"/topic/pause?topic=salaries", "")
	wantAnswer(t, "", "GET", at.HTTP+"/api/v1/listing", 200)
	wantAnswer(t, "", "GET", at.HTTP+"/api/v1/topics/salaries/messages", 401)
	wantAnswer(t, "", "GET", at.HTTP+"/api/v1/audit", 401)
	wantAnswer(t, "", "GET", at.AdminHTTP+"/api/v1/via/lookupd/nodes", 401)
	wantAnswer(t, "", "GET", at.AdminHTTP+"/api/v1/via/nsqd/self/health/live", 200)
	wantAnswer(t, team, "POST", at.AdminHTTP+"/api/v1/via/nsqd/self/topic/delete?topic=salaries", 403)
	for _, url := range []string{at.HTTP + "/api/v1/audit", at.AdminHTTP + "/api/v1/via/nsqd/self/stats"} {
		if text := wantAnswer(t, team, "GET", url, 200); strings.Contains(text, "salaries") {
			t.Errorf("%s shows a topic of others: %s", url, text)
		}
	}
	if status := upgradeStatus(t, at.HTTP); status != 401 {
		t.Errorf("a stranger who asks for the TCP protocol got %d", status)
	}
}

func TestReadOnlyPagesPassNoChangeOn(t *testing.T) {
	at := startNode(t, func(o *Options) { o.AdminReadOnly, o.AdminBasePath = true, "/nsq" }).Addresses()
	pages := at.AdminHTTP + "/nsq"
	wantAnswer(t, "", "GET", pages+"/api/v1/via/lookupd/topics", 200)
	wantAnswer(t, "", "POST", pages+"/api/v1/via/lookupd/topic/create?topic=t", 403)
	mustPost(t, "", at.HTTP+"/api/v1/actions", `{"kind":"create-topic","topic":"t"}`)
	if onPages, onAPI := upgradeStatus(t, pages), upgradeStatus(t, at.HTTP); onPages != 403 || onAPI != 101 {
		t.Errorf("a request for the TCP protocol got %d from the pages and %d from the API", onPages, onAPI)
	}
}

func TestCommandsSeeAllNodesWhereTLSIsRequired(t *testing.T) {
	ca := certtest.New(t)
	cert, key := ca.Issue("localhost")
	start := func(trusted string, seeds ...string) Addresses {
		return startNode(t, func(o *Options) {
			o.TLSCert, o.TLSKey, o.TLSRootCAFile, o.TLSRequired = cert, key, trusted, TLSRequiredEverywhere
			o.BroadcastAddress, o.HTTPSAddress, o.GossipSeeds = "localhost", "127.0.0.1:0", seeds
		}).Addresses()
	}
	trusting := start(ca.File)
	distrusting := start("", trusting.Gossip)
	for _, at := range []Addresses{trusting, distrusting} {
		wantAnswer(t, "", "GET", at.LookupHTTP+"/api/v1/listing", 403)
		for _, address := range []string{at.HTTP, at.LookupHTTP, "https://" + at.HTTPS} {
			testkit.Wait(t, "both nodes through "+address, func() bool {
				flags := cluster.NewFlags()
				flags.Lookupds, flags.API.SkipVerify = []string{address}, true
				c, err := flags.Open(cli.Stdio{})
				if err != nil {
					t.Fatal(err)
				}
				defer c.API.HTTP.CloseIdleConnections()
				list, err := c.List(t.Context(), nil, cli.Stdio{})
				return err == nil && list.Asked == 2 && len(list.Missing) == 0
			})
		}
	}
}

func TestProxyThatDropsUpgradeIsNamed(t *testing.T) {
	m := newSharedMesh(t)
	b := m.b.Addresses()
	for _, port := range []string{b.HTTP, b.LookupHTTP, b.AdminHTTP} {
		text := wantAnswer(t, m.admin, "GET", port+"/api/v1/via/tcp", http.StatusUpgradeRequired)
		if !strings.Contains(text, "proxy") {
			t.Errorf("%s answers %s", port, text)
		}
	}
}
