package server

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func TestConnectionsThatCountForNobodyEndWithTheirRefusal(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "users")
	shop := "Authorization: Bearer " + addUser(t, file, "shop", access.Nobody, grant(t, "publish", "shop"), grant(t, access.MaxConnections, "2"))
	root := addUser(t, file, "root", access.Admin)
	at := startNode(t, func(o *Options) {
		o.AuthFile, o.AuthClients, o.AuthProxyHeader, o.AuthProxyFrom = file, true, "X-User", []string{"127.0.0.1"}
	}).Addresses()
	mustPost(t, root, at.HTTP+"/api/v1/users", `{"verb":"create","login":"proxy","role":"viewer","name":"anna"}`)
	mustPost(t, root, at.HTTP+"/api/v1/users", `{"verb":"create","login":"proxy","role":"viewer","name":"bert","grants":["max-connections=1"]}`)
	const stale = "Authorization: Bearer replaced"
	for _, c := range []struct {
		header, method, url string
		status              int
		closes              bool
	}{
		{stale, "POST", at.HTTP + "/pub?topic=shop", 401, true},
		{stale, "GET", at.HTTP + "/api/v1/topics", 401, true},
		{stale, "GET", at.HTTP + "/api/v1/nothing", 404, true},
		{stale, "GET", at.LookupHTTP + "/topics", 401, true},
		{stale, "GET", at.AdminHTTP + "/api/v1/topics", 401, true},
		{stale, "GET", at.AdminHTTP + "/topics", 303, true},
		{stale, "GET", at.AdminHTTP + "/login", 200, true},
		{stale, "GET", at.AdminHTTP + "/ping", 200, false},
		{stale, "GET", at.LookupHTTP + "/lookup?topic=none", 404, false},
		{shop, "POST", at.HTTP + "/pub?topic=other", 403, true},
		{shop, "POST", at.HTTP + "/put?topic=shop", 404, true},
		{shop, "GET", at.HTTP + "/pub?topic=shop", 405, true},
		{shop, "POST", at.HTTP + "/pub?topic=shop", 200, false},
		{shop, "GET", at.AdminHTTP + "/api/v1/topics", 200, false},
		{shop, "GET", at.AdminHTTP + "/api/v1/topics", 429, true},
		{"X-User: bert", "GET", at.AdminHTTP + "/topics", 200, true},
		{"X-User: anna", "GET", at.AdminHTTP + "/topics", 200, false},
	} {
		req, _ := http.NewRequestWithContext(t.Context(), c.method, "http://"+c.url, strings.NewReader("x"))
		name, value, _ := strings.Cut(c.header, ": ")
		req.Header.Set(name, value)
		leaking := new(http.Transport)
		t.Cleanup(leaking.CloseIdleConnections)
		answer, err := leaking.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { answer.Body.Close() })
		if answer.StatusCode != c.status || answer.Close != c.closes {
			t.Errorf("got %d and closes=%t for %+v", answer.StatusCode, answer.Close, c)
		}
	}
}

func TestOnlyToolsKeepThePlainConnectionThatDemandsTLS(t *testing.T) {
	h := closeRefused(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { httpapi.DemandTLS(w, 4152) }))
	for accept, want := range map[string]string{"*/*": "close", "application/vnd.nsq; version=1.0": ""} {
		w, req := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/stats", nil)
		req.Header.Set("Accept", accept)
		if h.ServeHTTP(w, req); w.Header().Get("Connection") != want {
			t.Errorf("%s: got %v", accept, w.Header())
		}
	}
}
