package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// The examples do what deploy/examples/README.md says, one after another on one mesh.
func TestExamplesWork(t *testing.T) {
	long(t)
	const examples = "../../../deploy/examples/"
	built := t.TempDir()
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", built, examples+"...").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	node := startMesh(t, 3)[0]
	nsqmesh := func(in string, args ...string) string {
		t.Helper()
		status, out, errOut := runTool(t, node, in, args...)
		if status != 0 {
			t.Fatalf("%v ended with %d: %s", args, status, errOut)
		}
		return out
	}
	start := func(example string) *toolProcess {
		return startCommand(t, node, exec.Command(filepath.Join(built, example), "-node="+node.addr.TCP))
	}

	nsqmesh("", "apply", examples+"worker/mesh.toml")
	nsqmesh("", "policy", "change", "jobs", "retry-delay=200ms", "max-attempts=3")
	nsqmesh("easy\nflaky\nbroken\n", "pub", "jobs")
	worker := start("worker")
	testkit.Wait(t, "a second attempt, and a dead letter", func() bool {
		_, letters, _ := runTool(t, node, "", "dead-letter", "list", "jobs_dead")
		return strings.Contains(letters, `"broken", attempt 3: the printer is out of paper`) && strings.Contains(worker.out.String(), `"flaky", attempt 2: done`)
	})

	nsqmesh("", "apply", examples+"ordered/mesh.toml")
	ordered := start("ordered")
	if ordered.wait() != 0 || strings.Count(ordered.out.String(), "[1 2 3 4 5]") != 3 {
		t.Errorf("ordered printed %s%s", ordered.out.String(), ordered.err.String())
	}

	nsqmesh("", "channel", "create", "visits/count")
	path := "PATH=" + filepath.Dir(program) + ":" + os.Getenv("PATH")
	fleet := startCommand(t, node, exec.Command("env", path, examples+"sidecar/run", node.addr.Gossip))
	if fleet.wait() != 0 {
		t.Fatalf("the fleet printed %s%s", fleet.out.String(), fleet.err.String())
	}
	if visits := nsqmesh("", "tail", "-n", "3", "visits/count", "--consume"); strings.Count(visits, "a visit on web") != 3 {
		t.Errorf("got %q", visits)
	}
}
