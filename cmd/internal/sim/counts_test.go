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

	"github.com/nsqmesh/nsqmesh/cmd/internal/model"
	"github.com/nsqmesh/nsqmesh/node/invariants"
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
	all := literals(t, `invariants\.Sometimes\("([^"]+)"\)`, "cmd", "gossip", "httpapi", "node", "raftstore")
	listed, err := os.ReadFile("testdata/error-paths")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(listed)) {
		if !strings.HasPrefix(line, "#") {
			all = append(all, errorPath+strings.TrimSpace(line))
		}
	}
	return all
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
		{s.Owed, s.Acknowledged, 78, "acknowledged messages were owed until their FIN"},
		{s.Named, s.Acknowledged, 0, "acknowledged messages were dropped by a policy, by name"},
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
	return table, short
}

// sumUp ends a search with its counts and shares. If it was a whole one, it fails for each shortfall.
func sumUp(t *testing.T, whole bool) {
	happened := invariants.Happened()
	paths := literals(t, `\.(?:Warn|Error)\("([^"]+)"`, "gossip", "node", "raftstore")
	missed := slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return happened[errorPath+path] > 0 })
	t.Logf("%d of %d warnings and errors in the source were never logged:\n%s", len(missed), len(paths), strings.Join(missed, "\n"))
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
