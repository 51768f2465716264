package commands

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

func TestMeshCheckForgivesOnlyAMissingRight(t *testing.T) {
	const mesh = `{"agree":true}`
	for says, c := range map[string]struct {
		answers       map[string]string
		others, exits int
	}{
		"not checked: replicated journals": {map[string]string{"/mesh": mesh}, http.StatusForbidden, cli.ExitOK},
		"cannot be checked":                {map[string]string{"/mesh": mesh}, http.StatusInternalServerError, cli.ExitFault},
		"--address of an nsqmesh node":     {nil, http.StatusNotFound, cli.ExitFault},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			answer, known := c.answers[req.URL.Path]
			if !known {
				w.WriteHeader(c.others)
			}
			fmt.Fprint(w, answer)
		}))
		t.Cleanup(node.Close)
		var out strings.Builder
		status := Mesh(nil).Run([]string{"info", "--check", "--address=" + node.URL}, cli.Stdio{Out: &out, Err: &out})
		if status != c.exits || !strings.Contains(out.String(), says) {
			t.Errorf("got exit status %d and %q, want %d and %q", status, &out, c.exits, says)
		}
	}
}
