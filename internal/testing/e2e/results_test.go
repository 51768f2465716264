package e2e

import (
	"strings"
	"testing"
)

// The programs of docs/results.md show a job's result, and the mesh finds no fault with the topic that keeps it.
func TestProgramsForResultsWork(t *testing.T) {
	long(t)
	needTools(t, "node", "python3")
	node, dir := startNode(t, t.TempDir(), "--admin-alert-depth=1"), t.TempDir()
	saveListings(t, readManual(t, "results.md"), dir)
	start := func(args ...string) *toolProcess {
		cmd := inFolder(dir, append(args, node.addr.HTTP)...)
		cmd.Env = packagePaths(t)
		return startCommand(t, node, cmd)
	}
	succeed(t, node, "policy", "change", "results", "replace=/id", "message-ttl=1d", "alert-depth=0")
	for interpreter, extension := range map[string]string{"python3": ".py", "node": ".js"} {
		worker, caller := start(interpreter, "exports"+extension), start(interpreter, "await_export"+extension)
		if status := caller.wait(); status != 0 || !strings.Contains(caller.out.String(), "/files/export-") {
			t.Errorf("await_export%s ended with %d, and printed:\n%s", extension, status, caller.out.String())
		}
		worker.interrupt()
	}
	wantWords(t, succeed(t, node, "status"), "Nothing needs attention")
}
