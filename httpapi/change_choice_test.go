package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
)

func TestDropTakesNothingIfItWouldIgnoreAChoice(t *testing.T) {
	for name, c := range map[string]struct {
		query  string
		body   io.Reader
		status int
		left   int64
	}{
		"no choice":                   {"", nil, http.StatusOK, 0},
		"a filter that the route has": {"&origin=*", nil, http.StatusOK, 0},
		"a filter of a search":        {"&text=other", nil, http.StatusBadRequest, 1},
		"a filter in the body":        {"", strings.NewReader("origin=other/c"), http.StatusBadRequest, 1},
		"an empty id":                 {"&id=", nil, http.StatusBadRequest, 1},
		"ids under another name":      {"&ids=1", nil, http.StatusBadRequest, 1},
		"ids in the body":             {"", strings.NewReader(`{"ids":["1"]}`), http.StatusBadRequest, 1},
		"a body that breaks off":      {"", iotest.ErrReader(io.ErrUnexpectedEOF), http.StatusBadRequest, 1},
	} {
		n, w := newTestNode(t), httptest.NewRecorder()
		n.post("/pub?topic=t", "x")
		n.api.ServeHTTP(w, httptest.NewRequest("POST", "/topic/waiting/drop?topic=t"+c.query, c.body))
		if left := n.Stats("t", "")[0].Depth; w.Code != c.status || left != c.left {
			t.Errorf("%s: got %d %s, and %d messages are left", name, w.Code, w.Body, left)
		}
	}
}
