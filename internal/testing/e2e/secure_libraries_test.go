package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// libraryProgram publishes and consumes one message with one of NSQ's libraries.
type libraryProgram struct {
	command, script string

	// tokenAfter is the round of docs/security.md after which the program gets its token. All get TLS after the first.
	tokenAfter int

	ca, token string
	runs      int
}

// libraryPrograms returns the programs of nsqjs and pynsq. A library that is missing shows as a skipped subtest.
func libraryPrograms(t *testing.T) (all []*libraryProgram) {
	folder := filepath.Join(t.TempDir(), "nsqjs")
	t.Run("nsqjs", func(t *testing.T) {
		if err := os.Rename(installNSQJS(t), folder); err != nil { // it must outlast this subtest
			t.Fatal(err)
		}
		all = append(all, &libraryProgram{command: "node", script: filepath.Join(folder, "echo.js"), tokenAfter: 3})
	})
	t.Run("pynsq", func(t *testing.T) {
		if out, err := exec.Command("python3", "-c", "from nsq import Reader").CombinedOutput(); err != nil {
			t.Skipf("pynsq is not installed, so the rounds go on without its program: %v: %s", err, out)
		}
		all = append(all, &libraryProgram{command: "python3", script: "testdata/pynsq/echo.py", tokenAfter: 1})
	})
	return all
}

// reconfigure gives the program the settings that are due after a round.
func (p *libraryProgram) reconfigure(round int, ca, token string) {
	p.ca = ca
	if round == p.tokenAfter {
		p.token = token
	}
}

// mustWorkAt runs the program against each node, with a new topic.
func (p *libraryProgram) mustWorkAt(t *testing.T, nodes ...*process) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	defer cancel()
	for _, n := range nodes {
		p.runs++
		cmd := exec.CommandContext(ctx, p.command, p.script, n.addr.TCP, fmt.Sprintf("%s-%d", p.command, p.runs))
		cmd.Env = append(cmd.Environ(), "CA="+p.ca, "TOKEN="+p.token)
		if out, err := cmd.CombinedOutput(); err != nil || !slices.Contains(strings.Fields(string(out)), "hello") {
			t.Fatalf("%v: %v:\n%s", cmd, err, out)
		}
	}
}
