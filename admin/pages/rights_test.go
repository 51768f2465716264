package pages

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func TestNoPageNamesTheTopicsOfOthers(t *testing.T) {
	file, log := filepath.Join(t.TempDir(), "users"), slog.New(slog.DiscardHandler)
	if err := os.WriteFile(file, []byte("secret "+strings.Repeat("s", 40)+"\nuser viewer viewer -\nuser other nobody - manage=other*"), 0o600); err != nil {
		t.Fatal(err)
	}
	users, err := access.OpenUsers(file, log)
	if err != nil {
		t.Fatal(err)
	}
	node := singleNode(fakeNode{"GET /policy": map[string]any{"rules": []any{map[string]string{"pattern": "orders"}}}})
	p := New(admin.New(admin.Options{Name: "n1", Address: "10.0.0.1:4151", Nsqd: node, Lookupd: node, Log: log}))
	get := func(who access.Principal, path string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		p.Handler().ServeHTTP(w, httptest.NewRequestWithContext(admin.WithUser(t.Context(), admin.User{Principal: who}), http.MethodGet, path, nil))
		return w
	}
	shown, names := 0, strings.NewReplacer("{$}", "", "{topic}", "other", "{channel}", "c", "{node}", "n1", "{kind}", "create-topic")
	for _, r := range p.routes() {
		path := names.Replace(r.path) + "?q=r"
		if w := get(access.Principal{}, path); w.Code != http.StatusForbidden {
			t.Errorf("%s answers %d to somebody without rights", path, w.Code)
		}
		if strings.Contains(get(users.ByName("other").Principal, path).Body.String(), "orders") {
			t.Errorf("%s names a topic of others", path)
		}
		if strings.Contains(get(users.ByName("viewer").Principal, path).Body.String(), "orders") {
			shown++
		}
	}
	if shown == 0 {
		t.Error("no page names the topic to a viewer, so the test shows nothing")
	}
}
