package httpapi

import (
	"net/http"
	"testing"
)

func (m fakeMesh) Forget(id string) error {
	if id == "a" || id == "b" {
		return ErrNodeAlive
	}
	return nil
}

func TestForgetANode(t *testing.T) {
	l := newTestLookupd(t, func(o *LookupdOptions) { o.Mesh = fakeMesh{} })
	for target, want := range map[string]int{
		"?node=node-c":        http.StatusOK,
		"?node=c":             http.StatusOK,
		"?node=node-gone":     http.StatusOK, // known from the registry alone
		"?node=node-unmet":    http.StatusOK, // known from an earlier run alone
		"?node=node-b":        http.StatusConflict,
		"?node=10.0.0.1:4155": http.StatusConflict,
		"?node=nobody":        http.StatusNotFound,
		"?node=":              http.StatusBadRequest,
		"":                    http.StatusBadRequest,
	} {
		if w := l.ask("POST", "/mesh/forget"+target); w.Code != want {
			t.Errorf("%s: %d %s", target, w.Code, w.Body)
		}
	}
}
