package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

var (
	// listing matches a code block whose first line is a comment with its file name.
	listing = regexp.MustCompile("(?s)```\\w+\n((?://|#) (\\w+\\.\\w+)\n.*?)```")
	// prompt matches a command and the lines that it prints.
	prompt = regexp.MustCompile("(?m)^\\$ (.*)\n([^$`]*)")
)

func readManual(t *testing.T, name string) string {
	page, err := os.ReadFile("../../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

func saveListings(t *testing.T, page, dir string) {
	for _, m := range listing.FindAllStringSubmatch(page, -1) {
		if err := os.WriteFile(filepath.Join(dir, m[2]), []byte(m[1]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func needTools(t *testing.T, tools ...string) {
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip("the programs need " + tool)
		}
	}
}

// buildGoListing builds orders.go in dir. It uses this module's dependencies, and so needs no download.
func buildGoListing(t *testing.T, dir string) {
	mustRun(t, exec.Command("go", "build", "-o", dir, filepath.Join(dir, "orders.go")))
}

func TestTaskInTheReadmeWorks(t *testing.T) {
	long(t)
	needTools(t, "python3")
	node, dir, page := startNode(t, t.TempDir()), t.TempDir(), readManual(t, "../README.md")
	saveListings(t, page, dir)
	packages, err := filepath.Abs("../../../httpapi")
	if err == nil {
		err = os.Symlink(packages, filepath.Join(dir, "httpapi")) // so that dir stands for the clone
	}
	if err != nil {
		t.Fatal(err)
	}
	shown := prompt.FindAllStringSubmatch(page, 2)
	if len(shown) != 2 || shown[0][2] == "" {
		t.Fatal("the README shows no worker with its output, and no enqueue")
	}
	command := func(line string) *exec.Cmd {
		cmd := inFolder(dir, "sh", "-c", "exec env "+line)
		// packagePaths stands for pip install. A PYTHONPATH in the README's command overrides it.
		cmd.Env = slices.Concat(os.Environ(), packagePaths(t), []string{"PYTHONUNBUFFERED=1", "NSQMESH_ADDRESS=" + node.addr.HTTP})
		return cmd
	}
	worker := startCommand(t, node, command(shown[0][1]))
	testkit.Wait(t, "the worker's first line", func() bool { return strings.HasSuffix(worker.out.String(), "\n") })
	mustRun(t, command(shown[1][1]))
	testkit.Wait(t, "the output of "+shown[0][1], func() bool { return worker.out.String() == shown[0][2] })
	worker.awaitSignalHandler()
	worker.interrupt()
}

// The programs of docs/tasks.md enqueue a call, run it and print its result.
func TestProgramsForTasksWork(t *testing.T) {
	long(t)
	needTools(t, "python3", "node")
	for name, programs := range map[string][2]string{
		"Python":  {"python3 -m nsqmesh shop", "python3 sign_up.py"},
		"Node.js": {"node worker.mjs", "node sign_up.mjs"},
	} {
		t.Run(name, func(t *testing.T) {
			node, dir := startNode(t, t.TempDir()), t.TempDir()
			saveListings(t, readManual(t, "tasks.md"), dir)
			paths := packagePaths(t)
			// An import ignores NODE_PATH.
			if err := os.Symlink(strings.TrimPrefix(paths[0], "NODE_PATH="), filepath.Join(dir, "node_modules")); err != nil {
				t.Fatal(err)
			}
			command := func(line string) *exec.Cmd {
				cmd := inFolder(dir, strings.Fields(line)...)
				cmd.Env = slices.Concat(os.Environ(), paths, []string{"NSQMESH_ADDRESS=" + node.addr.HTTP})
				return cmd
			}
			startCommand(t, node, command(programs[0]))
			if out := mustRun(t, command(programs[1])); out != "welcomed user 17\n" {
				t.Errorf("%s printed %q", programs[1], out)
			}
		})
	}
}

// The programs of docs/developers.md print what the page shows.
func TestProgramsForDevelopersWork(t *testing.T) {
	long(t)
	s := &pageShell{t: t, dir: t.TempDir(), node: new(process)}
	for i, node := range startMesh(t, 2) {
		prefix := fmt.Sprint("127.0.0.1:4", i+1)
		s.replacements = append(s.replacements, prefix+"50", node.addr.TCP, prefix+"51", node.addr.HTTP)
	}
	runPrograms(s, readManual(t, "developers.md"))
}

// So they do on the secured mesh of the tutorial, with the changes that the page gives for it.
func TestProgramsForDevelopersWorkOnASecuredMesh(t *testing.T) {
	long(t)
	needTools(t, "curl")
	s := &pageShell{t: t, dir: t.TempDir(), node: new(process)}
	setup, _, _ := strings.Cut(readManual(t, "tutorial-security.md"), "## Clean up")
	for _, command := range shellLines(setup) {
		if s.run(command); t.Failed() {
			return
		}
	}
	token := strings.TrimSpace(mustRun(t, inFolder(s.dir, "cat", "shop.token")))
	page := strings.NewReplacer(":4151", ":4152", ":4251", ":4252").Replace(readManual(t, "developers.md"))
	runPrograms(s, withDiffsApplied(page), "NSQMESH_TOKEN="+token)
}

func withDiffsApplied(page string) string {
	added, removed := regexp.MustCompile(`(?m)^(\+.*\n|.)`), regexp.MustCompile(`(?m)^(-.*\n|.)`)
	for _, m := range regexp.MustCompile("(?s)```diff\n(.*?)```").FindAllStringSubmatch(page, -1) {
		page = strings.ReplaceAll(page, added.ReplaceAllString(m[1], ""), removed.ReplaceAllString(m[1], ""))
	}
	return page
}

// runPrograms runs the commands at a page's prompts. Those that print something are workers, which get Ctrl-C after that.
func runPrograms(s *pageShell, page string, env ...string) {
	t := s.t
	needTools(t, "node", "python3")
	saveListings(t, page, s.dir)
	buildGoListing(t, s.dir)
	commands := prompt.FindAllStringSubmatch(strings.ReplaceAll(page, "go run orders.go", "./orders"), -1)
	if len(commands) < 3 {
		t.Fatalf("found %d commands, want some for each language", len(commands))
	}
	for _, m := range commands {
		cmd := inFolder(s.dir, strings.Fields(s.substitute(m[1]))...)
		cmd.Env = append(packagePaths(t), env...)
		p := startCommand(t, s.node, cmd)
		if m[2] == "" {
			if status := p.wait(); status != 0 {
				t.Fatalf("%s ended with %d", m[1], status)
			}
			continue
		}
		testkit.Wait(t, "the output of "+m[1], func() bool { // in any order, which the machine's load may change
			return !slices.ContainsFunc(strings.Split(m[2], "\n"), func(want string) bool { return !strings.Contains(p.out.String(), want) })
		})
		p.interrupt()
	}
}

func TestTheTestForDevelopersPasses(t *testing.T) {
	long(t)
	dir := t.TempDir()
	saveListings(t, readManual(t, "developers.md")+readManual(t, "appendix/go-recipes.md"), dir)
	out := mustRun(t, exec.Command("go", "test", "-v", "-vet=off", filepath.Join(dir, "orders.go"), filepath.Join(dir, "orders_test.go")))
	wantWords(t, out, "--- PASS: TestOrdersSurviveACrash")
}
