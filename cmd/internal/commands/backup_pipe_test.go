//go:build unix

package commands

import (
	"io"
	"os/exec"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

func TestPipeFailsIfAnyOfItsProgramsDoes(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("needs a shell with pipefail")
	}
	for command, stored := range map[string]bool{"cat | cat": true, "(cat; exit 1) | cat": false, "cat | (cat; exit 1)": false} {
		err := pipeTo(t.Context(), command, cli.Stdio{Err: io.Discard}, func(w io.Writer) (bool, error) {
			_, err := io.WriteString(w, "a backup")
			return true, err
		})
		if (err == nil) != stored {
			t.Errorf("%s: got the error %v, want success to be %v", command, err, stored)
		}
	}
}
