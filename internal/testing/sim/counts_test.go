package sim

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// wholeSearch is the number of plans from which a search has to bring about every event, and to reach the floors of its shares.
const wholeSearch = 1000

// judged adds up the shares of the runs of a search.
var judged model.Shares

// literals returns the first group of each match in the project's source, without tests.
func literals(t *testing.T, pattern string, dirs ...string) (all []string) {
	call := regexp.MustCompile(pattern)
	for _, dir := range dirs {
		err := filepath.WalkDir(filepath.Join("../../..", dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := os.ReadFile(path)
			for _, found := range call.FindAllSubmatch(source, -1) {
				all = append(all, string(found[1]))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// expectedEvents returns what a search has to bring about: each call of invariants.Sometimes, and the listed error paths.
func expectedEvents(t *testing.T) []string {
	all := literals(t, `invariants\.Sometimes\("([^"]+)"\)`, "cmd", "gossip", "httpapi", "internal", "node", "raftstore")
	required, _ := errorPaths(t)
	for _, path := range required {
		all = append(all, errorPath+path)
	}
	return all
}

// errorPaths reads the list of all warnings and errors. Its first paragraph has those that a whole search has to make a node log. Each other
// one begins with the reason why it need not.
func errorPaths(t *testing.T) (required, all []string) {
	text, err := os.ReadFile("testdata/error-paths")
	if err != nil {
		t.Fatal(err)
	}
	for i, paragraph := range strings.Split(strings.TrimSpace(string(text)), "\n\n") {
		paths := strings.Split(paragraph, "\n")[1:]
		all = append(all, paths...)
		if i == 0 {
			required = paths
		}
	}
	return required, all
}

// checkErrorPaths compares that list with the source, and returns the paths of the source.
func checkErrorPaths(t *testing.T) []string {
	paths := literals(t, `(?:(?:[lL]og|log\(\))\.(?:Warn|Error)|warnOnce|logFailure|reportDamage)\("([^"]*[^" ])`,
		"cmd/server/node.go", "gossip", "internal/datalock", "internal/files", "internal/proxyheader", "node", "raftstore")
	_, listed := errorPaths(t)
	for _, path := range paths {
		if !slices.Contains(listed, path) {
			t.Errorf("testdata/error-paths lacks a line; require it, or put it under a reason: %s", path)
		}
	}
	for _, path := range listed {
		if !slices.Contains(paths, path) {
			t.Errorf("testdata/error-paths has a line that no code logs: %s", path)
		}
	}
	return paths
}

// shortfalls returns a table of what has happened and of the shares, and what of it is too little.
func shortfalls(expected []string, happened map[string]int, s model.Shares) (table string, short []string) {
	names := slices.AppendSeq(slices.Clone(expected), maps.Keys(happened))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		table += fmt.Sprintf("%9d %s\n", happened[name], name)
		if happened[name] == 0 {
			short = append(short, "never happened: "+name)
		}
	}
	for _, share := range []struct {
		part, of, floor int
		what            string
	}{
		{s.Owed, s.Acknowledged, 85, "acknowledged messages were owed until their FIN"},
		{s.Counted, s.Deliveries, 50, "deliveries had only one right number of attempts"},
		{s.Timed, s.Deliveries, 15, "deliveries were of messages that nothing had disturbed"},
		{s.Ordered, s.Deliveries, 20, "deliveries were judged for their order"},
	} {
		percent := 100 * share.part / max(share.of, 1)
		table += fmt.Sprintf("%7d %% of %d %s\n", percent, share.of, share.what)
		if percent < share.floor {
			short = append(short, fmt.Sprintf("less than %d %% of %s", share.floor, share.what))
		}
	}
	table += "  excused  missing  because\n"
	for _, why := range model.Excuses() {
		table += fmt.Sprintf("%9d%9d  %s\n", s.Excused[why], s.Missing[why], why)
	}
	return table, short
}

// sumUp ends a search with its counts and shares. If it was a whole one, it fails for each shortfall.
func sumUp(t *testing.T, whole bool) {
	happened := invariants.Happened()
	paths := checkErrorPaths(t)
	for name, times := range invariants.Happened() {
		for _, path := range paths {
			if strings.HasPrefix(name, errorPath+path+" ") && !slices.Contains(paths, name[len(errorPath):]) { // the source has it in two parts
				happened[errorPath+path] += times
			}
		}
	}
	expected := expectedEvents(t)
	maps.DeleteFunc(happened, func(name string, _ int) bool { // the lines of libraries have values in them
		return !slices.Contains(expected, name) && !slices.Contains(paths, strings.TrimPrefix(name, errorPath))
	})
	table, short := shortfalls(expected, happened, judged)
	t.Logf("\n%s", table)
	if whole && len(short) > 0 {
		t.Errorf("the search is weaker than it should be:\n%s", strings.Join(short, "\n"))
	}
}

func TestErrorPathsListsEachWarningOfTheSource(t *testing.T) { checkErrorPaths(t) }

func TestASearchFallsShortOnAZeroOrALowShare(t *testing.T) {
	expected, happened := expectedEvents(t), map[string]int{}
	for _, name := range expected {
		happened[name] = 1
	}
	delete(happened, "fault: a read fails")
	_, short := shortfalls(expected, happened, model.Shares{Acknowledged: 10, Owed: 6, Deliveries: 1, Counted: 1, Timed: 1, Ordered: 1})
	if len(short) != 2 || !strings.Contains(short[0], "a read fails") || !strings.Contains(short[1], "owed") {
		t.Errorf("the shortfalls are %q", short)
	}
}
