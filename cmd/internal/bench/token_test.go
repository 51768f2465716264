package bench

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAServerThatRequiresTLSGetsNoToken(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Authorization") != "" {
			t.Error("got the token in the clear")
		}
		http.Error(w, `{"message": "TLS_REQUIRED"}`, http.StatusForbidden)
	}))
	defer server.Close()
	b := &bench{token: "secret"}
	b.address = server.Listener.Addr().String()
	if _, err := b.dialHTTP(t.Context()); err == nil || !strings.Contains(err.Error(), "does not support TLS") {
		t.Errorf("got %v, want a refusal", err)
	}
}
