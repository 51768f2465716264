package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// The recipes of docs/recipes.md have the outcomes that the page promises. They run on one node, because a failover on
// a busy machine would rightly repeat jobs.
func TestRecipesWork(t *testing.T) {
	long(t)
	page := readManual(t, "recipes.md")
	s := &pageShell{t: t, dir: t.TempDir(), node: new(process),
		replacements: []string{"replicas=3", "durability=fsync"}}
	commands := shellLines(page)
	startsNode := func(command string) bool { return strings.HasPrefix(command, "nsqmesh serve") }
	s.run(commands[slices.IndexFunc(commands, startsNode)])
	s.run("nsqmesh policy change 'remind*' message-ttl=1s") // which the recipe must not inherit
	s.run("nsqmesh policy change shipments retry-delay=10ms max-attempts=2 dead-letter-topic=shipments_dead")
	for _, command := range slices.DeleteFunc(commands, startsNode) {
		s.run(command)
	}

	testkit.Wait(t, "the next night's tick", func() bool {
		_, out, _ := runTool(t, s.node, "", "topic", "info", "nightly")
		return regexp.MustCompile(`next tick +\S+T0[23]:[03]0:00\+0[12]:00`).MatchString(out) // one night has no 02:30
	})
	s.run("nsqmesh policy change nightly schedule='@every 1s'")

	for _, id := range []string{"1", "2", "2", "3"} {
		post(t, s.node.nsqd("/pub?topic=events"), `{"event_id": `+id+`}`)
	}
	if got := s.node.topic("events").Depth; got != 3 {
		t.Errorf("an outbox of three rows has left %d events, want 3", got)
	}

	testGoRecipes(t, strings.Split(readManual(t, "appendix/go-recipes.md"), "## Test with real nodes")[0], s.node)
	testNightlyInPython(t, page, s.node)
	search := strings.Fields(regexp.MustCompile(`dead-letter list .*`).FindString(page))
	testkit.Wait(t, "the dead letter with the trace id", func() bool {
		_, out, _ := runTool(t, s.node, "", search...)
		return strings.Contains(out, "no courier")
	})
}

// testNightlyInPython runs the page's Python worker until it has written a report.
func testNightlyInPython(t *testing.T, page string, node *process) {
	needTools(t, "python3")
	const db = `
import os
class db:
    def write_report(at):
        print("report for", at.year > 2000, flush=True)
        os._exit(0)
`
	_, recipe, _ := strings.Cut(page, "## A nightly job")
	worker := regexp.MustCompile("(?s)```python(\n.*?)```").FindStringSubmatch(recipe)[1]
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	defer cancel()
	python := exec.CommandContext(ctx, "python3", "-c", db+strings.ReplaceAll(worker, "127.0.0.1:4151", node.addr.HTTP))
	python.Env = append(os.Environ(), packagePaths(t)...)
	if out := mustRun(t, python); !strings.Contains(out, "report for True") {
		t.Errorf("the worker has printed %q", out)
	}
}

// testGoRecipes appends the Go blocks of the page to the tests in testdata/recipes, and runs those against node.
func testGoRecipes(t *testing.T, page string, node *process) {
	source, err := os.ReadFile("testdata/recipes/handlers_test.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range regexp.MustCompile("(?s)```go(\n.*?)```").FindAllStringSubmatch(page, -1) {
		source = append(source, block[1]...)
	}
	file := filepath.Join(t.TempDir(), "handlers_test.go")
	if err := os.WriteFile(file, source, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Log(mustRun(t, exec.Command("go", "test", "-v", "-vet=off", file, "-args", "-node="+node.addr.TCP)))
}
