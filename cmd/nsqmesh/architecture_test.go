package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/nsqmesh/nsqmesh/"

// floors lists the folders from the top down (docs/contributors/design.md). A package may import those of its own folder and
// of lower floors. It belongs to the longest folder that holds it, and a folder that is not named may have no Go code.
var floors = [][]string{
	{"internal/testing", "cmd/server/servertest", "deploy"},
	{"cmd"},
	{"httpapi"},
	{"admin"},
	{"node"},
	{"gossip", "raftstore"},
	{"internal", "httpapi/api"},
}

// floorOf returns the floor of a package, counted from the top, and its folder there.
func floorOf(dir string) (floor int, folder string) {
	for i, folders := range floors {
		for _, f := range folders {
			if strings.HasPrefix(dir+"/", f+"/") && len(f) > len(folder) {
				floor, folder = i, f
			}
		}
	}
	return floor, folder
}

// mayImport applies floors. Gossip and raftstore are the only neighbours that know nothing of each other.
func mayImport(dir, imported string) bool {
	from, own := floorOf(dir)
	to, other := floorOf(imported)
	return from < to || from == to && (own == other || !slices.Contains(floors[from], "gossip"))
}

func TestImportsPointDown(t *testing.T) {
	for _, c := range []struct {
		dir, imported string
		want          bool
	}{
		{"cmd/server", "node/queue", true}, {"node/queue", "httpapi/api", true}, {"internal/testing/sim", "cmd/server", true},
		{"gossip", "node/message", false}, {"gossip", "raftstore", false}, {"admin", "httpapi", false},
		{"internal/files", "node", false}, {"httpapi/api", "node/policy", false}, {"cmd/server", "internal/testing/ports", false},
	} {
		if got := mayImport(c.dir, c.imported); got != c.want {
			t.Errorf("%s may import %s: %v", c.dir, c.imported, got)
		}
	}
}

// libraryOwners says which package alone may import a third-party library.
var libraryOwners = map[string]string{
	"github.com/hashicorp/memberlist":       "gossip",
	"github.com/hashicorp/raft":             "raftstore",
	"github.com/hashicorp/raft-boltdb":      "raftstore",
	"go.etcd.io/bbolt":                      "raftstore",
	"github.com/nsqio/go-diskqueue":         "node/internal/spool",
	"github.com/benbjohnson/immutable":      "node/registry",
	"github.com/hanwen/go-fuse":             "internal/testing/torture",
	"github.com/prometheus":                 "cmd/internal/metrics",
	"github.com/julienschmidt/httprouter":   "httpapi",
	"github.com/gofrs/flock":                "internal/files",
	"github.com/BurntSushi/toml":            "cmd/internal/tomlfile",
	"github.com/KimMachineGun/automemlimit": "cmd/nsqmesh",
	"github.com/golang/snappy":              "node/client",
	"github.com/klauspost/compress/s2":      "node/nsqd",
	"github.com/klauspost/compress/snappy":  "node/nsqd",
	"github.com/klauspost/compress/flate":   "node/nsqd",
	"github.com/netresearch/go-cron":        "node/internal/timetable",
	"html/template":                         "admin",
	"golang.org/x/text":                     "internal/textfile",
	"github.com/mattn/go-runewidth":         "cmd/internal/cli",
	"golang.org/x/crypto":                   "node/access",
}

func TestArchitecture(t *testing.T) {
	root := filepath.Join("..", "..")
	comments := map[string]int{}
	runsTool, uncached := map[string]bool{}, map[string]bool{}
	err := filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(file, ".go") {
			return err
		}
		rel, _ := filepath.Rel(root, file)
		rel = filepath.ToSlash(rel)
		source, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, source, parser.ImportsOnly|parser.ParseComments)
		if err != nil {
			return err
		}
		checkImports(t, rel, f)
		if toolCall.Match(source) {
			runsTool[path.Dir(rel)] = true
		}
		if cacheDisabled.Match(source) {
			uncached[path.Dir(rel)] = true
		}
		if !strings.HasSuffix(rel, "_test.go") {
			checkFileUse(t, rel, source)
			checkCounts(t, rel, source)
			checkSystemErrors(t, file, rel, source)
			comments[path.Dir(rel)] += 0
			if f.Doc != nil {
				comments[path.Dir(rel)]++
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for dir, n := range comments {
		if n != 1 {
			t.Errorf("package %s has %d package comments, want one", dir, n)
		}
	}
	for dir := range runsTool {
		if !uncached[dir] {
			t.Errorf("package %s has a tool build or read the project, so its TestMain must call testkit.DisableResultCache", dir)
		}
	}
}

var (
	toolCall      = regexp.MustCompile(`exec\.Command(Context\([^,]+, |\()"(go|make|helm|promtool|bash)"`)
	cacheDisabled = regexp.MustCompile(`\t(testkit\.)?DisableResultCache\(\)`)
)

// isRigOfNode names the one rig that imports both packages of node/internal and those of other rigs.
func isRigOfNode(dir string) bool { return dir == "node/internal/testmesh" }

func checkImports(t *testing.T, rel string, f *ast.File) {
	dir := path.Dir(rel)
	if _, folder := floorOf(dir); folder == "" {
		t.Errorf("%s is on none of the floors", rel)
	}
	test := strings.HasSuffix(rel, "_test.go") || dir == "internal/testing/conformance"
	for _, spec := range f.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		if own, ok := strings.CutPrefix(imported, module); ok {
			if !test && !isRigOfNode(dir) && !mayImport(dir, own) {
				t.Errorf("%s imports %s, which is not below it; see floors", rel, own)
			}
			continue
		}
		for library, owner := range libraryOwners {
			if (imported == library || strings.HasPrefix(imported, library+"/")) && dir != owner && !strings.HasPrefix(dir, owner+"/") && !test {
				t.Errorf("%s imports %s, which only %s may import", rel, imported, owner)
			}
		}
	}
}

var bareCounts = regexp.MustCompile(`\.Stats\([^)]`)

// checkCounts keeps the parts of a node from deciding by depths that may be incomplete.
func checkCounts(t *testing.T, rel string, source []byte) {
	decides := strings.HasPrefix(rel, "node/internal/") || (path.Dir(rel) == "node" && rel != "node/stats.go")
	if decides && bareCounts.Match(source) {
		t.Errorf("%s calls Broker.Stats; Broker.Inventory also says what could not be counted", rel)
	}
}
