package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/testkit"
)

var (
	// listing matches a code block whose first line is a comment with its file name.
	listing = regexp.MustCompile("(?s)```\\w+\n((?://|#) (\\w+\\.\\w+)\n.*?)```")
	// prompt matches a command and the lines that it prints.
	prompt = regexp.MustCompile("(?m)^\\$ (.*)\n([^$`]+)")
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

// The programs of docs/developers.md print what the page shows, on the secured mesh of the tutorial.
func TestProgramsForDevelopersWork(t *testing.T) {
	long(t)
	needTools(t, "curl", "node", "openssl", "python3")
	page, dir := readManual(t, "developers.md"), t.TempDir()
	saveListings(t, page, dir)
	buildGoListing(t, dir)
	s := &pageShell{t: t, dir: dir, node: new(process), replacements: []string{"go run orders.go", "./orders"}}
	_, setup, _ := strings.Cut(readManual(t, "tutorial.md"), "## Secure the mesh")
	setup, _, _ = strings.Cut(setup, "## Clean up")
	for _, command := range shellLines(setup) {
		if s.run(command); t.Failed() {
			return
		}
	}
	commands := prompt.FindAllStringSubmatch(page, -1)
	if len(commands) < 3 {
		t.Fatalf("found %d commands, want one for each language", len(commands))
	}
	for _, m := range commands {
		cmd := inFolder(dir, strings.Fields("env "+s.substitute(m[1]))...)
		cmd.Env = []string{"no_proxy=127.0.0.1"}
		p := startCommand(t, s.node, cmd)
		testkit.Wait(t, "the output of "+m[1], func() bool { // in any order, which the machine's load may change
			return !slices.ContainsFunc(strings.Split(m[2], "\n"), func(want string) bool { return !strings.Contains(p.out.String(), want) })
		})
		p.interrupt()
	}
}

func TestTheTestForDevelopersPasses(t *testing.T) {
	long(t)
	dir := t.TempDir()
	saveListings(t, readManual(t, "developers.md"), dir)
	out := mustRun(t, exec.Command("go", "test", "-v", "-vet=off", filepath.Join(dir, "orders.go"), filepath.Join(dir, "orders_test.go")))
	wantWords(t, out, "--- PASS: TestOrdersSurviveACrash")
}
