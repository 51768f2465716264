package pages

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// fakeNode holds the responses of the local node, by method and path.
type fakeNode map[string]any

// failure is a response of a fakeNode with an HTTP status that means an error.
type failure int

func (f fakeNode) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	answer, ok := f[req.Method+" "+req.URL.Path]
	if !ok {
		w.WriteHeader(http.StatusNotFound)
		answer = map[string]string{"message": "NOT_FOUND"}
	}
	if act, ok := answer.(func(*http.Request) any); ok {
		answer = act(req)
	}
	if status, ok := answer.(failure); ok {
		http.Error(w, `{"message":"FAILED"}`, int(status))
		return
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// singleNode returns a node with the topic orders. more adds or replaces responses.
func singleNode(more fakeNode) fakeNode {
	type object = map[string]any
	f := fakeNode{
		"GET /mesh": object{"members": []object{{
			"id": "id-n1", "name": "n1", "status": "alive", "self": true, "broadcast_address": "10.0.0.1", "http_port": 4151, "tcp_port": 4150, "lookup_http_port": 4161, "agrees": true,
		}}, "agree": true},
		"GET /nodes":    object{"producers": []object{}},
		"GET /topics":   object{"topics": []string{"orders"}},
		"GET /channels": object{"channels": []string{}},
		"GET /stats":    object{"version": "1.3.0", "health": "OK", "topics": []object{{"topic_name": "orders", "depth": 4}}},
		"GET /vitals":   object{"product": "1.0"},
	}
	for path, answer := range more {
		f[path] = answer
	}
	return f
}

// site returns the pages of a node, as seen by a user with the role.
func site(t *testing.T, node http.Handler, role admin.Role) http.Handler {
	t.Helper()
	return siteFor(node, access.Principal{Role: role})
}

func siteFor(node http.Handler, who access.Principal) http.Handler {
	log := slog.New(slog.DiscardHandler)
	a := admin.New(admin.Options{Name: "n1", Address: "10.0.0.1:4151", Nsqd: node, Lookupd: node, Log: log})
	h := New(a).Handler()
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		h.ServeHTTP(w, req.WithContext(admin.WithUser(req.Context(), admin.User{Principal: who})))
	})
}

var (
	markup = regexp.MustCompile(`<[^>]*>`)
	spaces = regexp.MustCompile(`\s+`)
)

// read returns the text of a page and its markup.
func read(t *testing.T, h http.Handler, path string) (text, page string) {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	if w.Code != http.StatusOK {
		t.Fatalf("%s: %d %s", path, w.Code, w.Body)
	}
	return plain(w.Body.String()), w.Body.String()
}

func plain(page string) string {
	return spaces.ReplaceAllString(markup.ReplaceAllString(page, " "), " ")
}

// send posts a form and returns the text of the response, following a redirect.
func send(t *testing.T, h http.Handler, path, form string) string {
	t.Helper()
	req := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, req)
	if w.Code == http.StatusSeeOther {
		text, _ := read(t, h, w.Header().Get("Location"))
		return text
	}
	body, err := io.ReadAll(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	return plain(string(body))
}
