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

// allowedImports says which of our packages a package may import (docs/contributors/design.md). A package that is not named may not exist.
var allowedImports = map[string][]string{
	"cmd/nsqmesh":     {"cmd/internal/trust", "cmd/internal/secretsdir", "node/handback", "cmd/internal/certs", "cmd/internal/daemons", "cmd/internal/service", "cmd/internal/logbuffer", "httpapi/nodehttp", "cmd/internal/queuearg", "cmd/internal/tomlfile", "cmd/internal/grammar", "cmd/internal/contexts", "node/replicas", "node/files", "cmd/server", "cmd/cli", "cmd/cluster", "cmd/tools", "cmd/bench", "cmd/keyring", "cmd/user", "cmd/metrics", "cmd/metrics/process", "admin", "admin/pages", "httpapi", "httpapi/api", "node", "node/message", "node/names", "node/policy", "node/nsqd", "node/lookupd", "node/statsd", "node/history", "node/queue", "node/journal", "node/relay", "node/registry", "gossip", "raftstore"},
	"cmd/server":      {"cmd/internal/trust", "cmd/internal/secretsdir", "node/handback", "node/seeded", "httpapi/nodehttp", "cmd/internal/certs", "cmd/internal/guards", "cmd/internal/headerlimit", "node/journal", "node/access", "internal/sockets", "node/files", "cmd/cli", "cmd/cluster", "cmd/keyring", "cmd/metrics", "admin", "admin/pages", "httpapi", "httpapi/api", "node", "node/message", "node/names", "node/policy", "node/nsqd", "node/lookupd", "node/statsd", "node/history", "node/queue", "node/replicas", "node/registry", "gossip", "raftstore"},
	"cmd/nsqmesh/e2e": {"cmd/server", "cmd/cli", "httpapi", "httpapi/api", "httpapi/follow", "node/names", "gossip", "gossip/simnet", "node/registry", "admin", "cmd/bench"},
	"cmd/torture":     {"cmd/internal/testing/model", "httpapi/api", "node/client", "node/seeded"},

	"cmd/torture/testdata/client": {"node/client"}, // built in the source of earlier releases

	"cmd/nsqmesh/e2e/testdata/recipes": {"node/client"}, // built with the Go blocks of the recipes

	"cmd/tools":       {"admin/letters", "node/standing", "node/message", "cmd/internal/queuearg", "cmd/internal/tomlfile", "admin", "node/policy", "node/client", "node/files", "cmd/cli", "cmd/cluster", "httpapi/api", "httpapi/nodehttp", "node/names", "node/backup"},
	"cmd/bench":       {"cmd/cli", "node/names"},
	"cmd/bench/peers": {"httpapi/api", "node/client"}, // a module of its own
	"cmd/cluster":     {"node/policy", "node/standing", "httpapi/nodehttp", "admin", "cmd/cli", "httpapi/api"},
	"cmd/keyring":     {"cmd/cli", "node/files"},
	"cmd/user":        {"cmd/internal/queuearg", "cmd/cli", "cmd/cluster", "httpapi/api", "node/access"},
	"cmd/metrics":     {"node/standing", "node/policy", "node/access", "gossip", "httpapi/api", "node/names", "node/journal", "node/relay", "node/replicas", "raftstore"},
	"cmd/cli":         {"httpapi/api", "node/files"},
	"admin":           {"admin/internal/fresh", "node/standing", "httpapi/openapi", "httpapi/nodehttp", "node/access", "httpapi/api", "node/names", "node/policy", "node/files"},
	"admin/chart":     {},
	"admin/letters":   {"admin", "httpapi/api", "node/access", "node/names"},
	"admin/pages":     {"admin/internal/fresh", "node/policy", "admin/letters", "node/standing", "node/access", "admin", "admin/chart", "httpapi/api"},
	"httpapi":         {"admin", "httpapi/openapi", "httpapi/nodehttp", "node/access", "httpapi/api", "node", "node/message", "node/policy", "node/nsqd", "node/lookupd", "node/statsd", "node/queue", "node/journal", "node/relay", "node/registry", "node/names", "node/backup", "node/files"},
	"httpapi/api":     {"node/standing"},
	"httpapi/follow":  {"node/client", "node/client/watch"},
	"node":            {"gossip", "httpapi/api", "node/access", "node/backup", "node/diskuse", "node/files", "node/internal/admission", "node/internal/clocks", "node/internal/diskspace", "node/internal/diskspace/overflow", "node/internal/diskspeed", "node/internal/drain", "node/internal/durable", "node/internal/fence", "node/internal/homes", "node/internal/inspect", "node/internal/intents", "node/internal/lastbackup", "node/internal/limits", "node/internal/membudget", "node/internal/move", "node/internal/peers", "node/internal/policies", "node/internal/receiver", "node/internal/replace", "node/internal/schedule", "node/internal/search", "node/internal/transfer", "node/internal/twins", "node/internal/users", "node/internal/witnesses", "node/journal", "node/message", "node/names", "node/policy", "node/queue", "node/registry", "node/relay", "node/replicas", "raftstore", "raftstore/wal", "node/standing"},
	"node/relay":      {"node/internal/optional", "node/internal/stack", "node/message", "node/queue", "node/names", "node/seeded"},
	"node/nsqd":       {"node/internal/traces", "node/internal/fence", "node/internal/groupcommit", "node/internal/membudget", "node/internal/stack", "node/policy", "node/access", "httpapi/api", "node/message", "node/queue", "node/names", "node/tcpserver"},
	"node/lookupd":    {"httpapi/api", "httpapi/nodehttp", "node/registry", "node/names", "node/tcpserver"},
	"node/tcpserver":  {},
	"node/statsd":     {"httpapi/api", "node/names"},
	"node/history":    {"httpapi/api", "node/queue", "node/names", "node/files"},
	"node/queue":      {"node/internal/traces", "node/internal/optional", "node/queue/internal/dispatch", "node/queue/internal/keyed", "node/queue/internal/delivery", "node/queue/internal/deadletter", "node/queue/internal/memqueue", "node/queue/internal/latency", "node/queue/internal/absence", "httpapi/api", "node/internal/attempts", "node/internal/diskspace/overflow", "node/internal/limits", "node/internal/membudget", "node/internal/search", "node/internal/stack", "node/message", "node/spool", "node/policy", "node/names", "node/seeded", "node/files", "node/standing"},
	"node/spool":      {"node/message", "node/seeded", "node/files"},
	"node/journal":    {"node/internal/groupcommit", "node/internal/stack", "node/files", "node/message", "node/seeded", "raftstore/wal"},
	"node/replicas":   {"node/seeded", "httpapi/api", "node/internal/diskspeed", "node/internal/peers", "node/journal", "node/files", "raftstore", "raftstore/wal"},
	"node/handback":   {"node/files", "node/internal/durable", "node/journal", "node/message", "node/names", "node/queue", "node/replicas", "node/spool"},
	"node/diskuse":    {"node/files", "httpapi/api", "node/journal", "node/queue", "node/spool"},
	"node/message":    {},
	"node/registry":   {"httpapi/api", "node/names", "node/seeded", "node/files"},
	"node/access":     {"httpapi/api", "node/policy", "node/files"},
	"node/policy":     {"node/internal/timetable", "node/names"},
	"node/backup":     {"node/standing", "httpapi/api", "node/message", "node/names", "node/policy"},
	"node/names":      {},
	"node/files":      {"node/internal/timing"},
	"node/loglimit":   {},
	"node/sleep":      {},
	"node/standing":   {},
	"node/syserr":     {},
	"node/typed":      {},
	"node/plaintext":  {},
	"node/field":      {},
	"node/invariants": {},
	"node/seeded":     {},
	"node/wiretest":   {},
	"node/testkit":    {},
	"gossip":          {"gossip/simnet", "node/files"},
	"gossip/simnet":   {},
	"raftstore":       {"raftstore/wal", "node/files", "node/seeded"},
	"raftstore/wal":   {"node/files"},
	"node/client":     {"node/internal/abridge", "node/client/watch", "node/names"},

	"node/internal/peers":         {"node/standing", "gossip", "node/policy", "node/registry"},
	"node/internal/move":          {"httpapi/api", "node/internal/durable", "node/internal/peers", "node/internal/transfer", "node/journal", "node/message", "node/names", "node/policy", "node/queue"},
	"node/internal/homes":         {"node/internal/move", "httpapi/api", "node/backup", "node/internal/durable", "node/internal/peers", "node/journal", "node/message", "node/names", "node/policy", "node/queue", "node/registry", "node/seeded"},
	"node/internal/transfer":      {"node/internal/diskspace", "node/internal/fence", "node/internal/peers", "node/journal", "node/message", "node/names", "node/policy", "node/queue", "node/registry", "node/seeded"},
	"node/internal/inspect":       {"httpapi/api", "node/backup", "node/internal/attempts", "node/internal/durable", "node/internal/peers", "node/internal/search", "node/internal/transfer", "node/journal", "node/message", "node/names", "node/policy", "node/queue", "node/registry", "node/standing"},
	"node/internal/admission":     {"httpapi/api", "node/files", "node/internal/durable", "node/internal/homes", "node/internal/timing", "node/internal/transfer", "node/journal", "node/names", "node/policy", "node/queue", "node/registry"},
	"node/internal/membudget":     {},
	"node/internal/testdisk":      {"node/files"},
	"node/internal/testmesh":      {"gossip", "node/internal/durable", "node/internal/peers", "node/internal/testdisk", "node/message", "node/policy", "node/queue", "node/registry"},
	"node/internal/limits":        {},
	"node/internal/timing":        {},
	"node/internal/groupcommit":   {},
	"node/internal/parallel":      {},
	"node/internal/optional":      {"node/message"},
	"node/internal/dirty":         {},
	"node/internal/stack":         {},
	"node/internal/clocks":        {"node/files", "node/internal/peers", "node/message"},
	"node/internal/diskspace":     {"node/files", "node/internal/diskspace/overflow", "node/journal", "node/policy", "node/queue"},
	"node/internal/diskspeed":     {"httpapi/api", "node/files"},
	"node/internal/users":         {"httpapi/api", "node/access", "node/files", "node/internal/peers", "node/registry"},
	"node/internal/search":        {"httpapi/api", "node/message"},
	"node/internal/attempts":      {"httpapi/api", "node/message"},
	"node/internal/fieldcheck":    {"node/internal/dedupe", "node/message", "node/policy"},
	"node/internal/dedupe":        {"node/message", "node/seeded"},
	"node/internal/replace":       {"node/internal/optional", "node/journal", "node/message"},
	"node/internal/durable":       {"node/internal/optional", "node/internal/dedupe", "node/internal/replace", "node/files", "httpapi/api", "node/internal/search", "node/journal", "node/message", "node/names", "node/policy", "node/queue", "node/seeded", "node/backup"},
	"admin/pages/browser":         {},
	"admin/internal/fresh":        {},
	"deploy/examples/worker":      {"node/client"},
	"deploy/examples/ordered":     {},
	"deploy/licenses":             {},
	"cmd/drills":                  {},
	"cmd/conformance":             {},
	"cmd/metrics/process":         {},
	"cmd/server/servertest":       {"admin", "httpapi/api", "httpapi/nodehttp", "node/files", "cmd/internal/tomlfile", "internal/sockets", "cmd/server", "cmd/internal/testing/locked", "cmd/internal/testing/ports"},
	"cmd/internal/grammar":        {"cmd/cli", "cmd/internal/contexts", "cmd/internal/queuearg", "node/policy"},
	"cmd/internal/trust":          {"gossip", "gossip/simnet", "node/access"},
	"cmd/internal/headerlimit":    {},
	"cmd/internal/queuearg":       {"cmd/cli", "node/names"},
	"cmd/internal/contexts":       {"cmd/cli", "cmd/cluster", "node/files"},
	"httpapi/nodehttp":            {},
	"cmd/internal/tomlfile":       {"httpapi/api", "node/policy"},
	"httpapi/openapi":             {},
	"cmd/internal/testing/ports":  {},
	"cmd/internal/testing/locked": {},
	"node/backup/integration":     {},
	"node/client/integration":     {},
	"node/client/watch":           {},
	"raftstore/wal/simdisk":       {"node/files"},
	"internal/sockets":            {"node/files", "gossip", "node/message"},
	"cmd/internal/testing/model":  {},
	"cmd/internal/testing/sim":    {"admin", "cmd/cluster", "httpapi/nodehttp", "node/access", "node/seeded", "cmd/internal/testing/model", "internal/sockets", "cmd/server", "gossip/simnet", "httpapi/api", "node/client", "node/files", "node/policy", "node/backup", "node/message"},

	"node/internal/timetable":  {},
	"node/internal/schedule":   {"node/internal/clocks", "node/internal/durable", "node/internal/homes", "node/internal/peers", "node/internal/policies", "node/internal/timetable", "node/policy", "node/queue", "node/registry"},
	"node/internal/policies":   {"node/internal/timetable", "httpapi/api", "node/internal/durable", "node/internal/fieldcheck", "node/internal/homes", "node/internal/peers", "node/journal", "node/message", "node/names", "node/policy", "node/queue", "node/registry", "node/replicas", "node/seeded"},
	"node/internal/intents":    {"node/standing", "httpapi/api", "node/internal/durable", "node/internal/homes", "node/internal/peers", "node/internal/policies", "node/internal/transfer", "node/internal/twins", "node/journal", "node/message", "node/names", "node/policy", "node/queue", "node/registry", "node/seeded"},
	"node/internal/drain":      {"httpapi/api", "node/internal/durable", "node/internal/homes", "node/internal/move", "node/internal/policies", "node/internal/transfer", "node/message", "node/names", "node/queue", "node/registry"},
	"node/internal/receiver":   {"node/internal/abridge", "node/internal/traces", "httpapi/api", "node/internal/peers", "node/message", "node/names", "node/queue", "node/registry"},
	"node/internal/witnesses":  {"node/internal/peers"},
	"node/internal/fence":      {"node/message", "node/policy", "node/queue"},
	"node/internal/twins":      {"node/files", "node/names", "node/policy", "node/queue", "node/registry"},
	"node/internal/abridge":    {},
	"node/internal/traces":     {"httpapi/api", "node/files", "node/internal/abridge", "node/names"},
	"node/internal/lastbackup": {"node/files"},

	"node/queue/internal/keyed":      {"httpapi/api", "node/message", "node/policy", "node/queue/internal/delivery"},
	"node/queue/internal/delivery":   {"node/message"},
	"node/queue/internal/dispatch":   {"node/seeded"},
	"node/queue/internal/memqueue":   {"node/message"},
	"node/queue/internal/latency":    {"httpapi/api"},
	"node/queue/internal/absence":    {"node/message", "node/policy"},
	"node/queue/internal/deadletter": {"node/files", "node/message", "node/names", "node/queue/internal/delivery"},

	"cmd/internal/daemons":          {"cmd/internal/trust", "admin", "admin/pages", "cmd/cli", "cmd/cluster", "cmd/server", "httpapi", "node/access", "node/lookupd", "node/queue", "node/registry"},
	"cmd/internal/guards":           {"gossip", "httpapi/api"},
	"cmd/internal/service":          {"cmd/cli"},
	"cmd/internal/logbuffer":        {},
	"node/proxyheader":              {},
	"cmd/internal/certs":            {},
	"cmd/internal/secretsdir":       {"cmd/internal/certs", "cmd/keyring", "node/access", "node/files"},
	"cmd/internal/testing/certtest": {},

	"node/internal/diskspace/overflow": {},
}

// anywhere are the packages that all others may import.
var anywhere = []string{"node/internal/dirty", "node/internal/parallel", "node/invariants", "node/loglimit", "node/sleep", "node/syserr", "node/typed", "node/field", "node/plaintext", "node/proxyheader"}

// libraryOwners says which package alone may import a third-party library.
var libraryOwners = map[string]string{
	"github.com/hashicorp/memberlist":       "gossip",
	"github.com/hashicorp/raft":             "raftstore",
	"github.com/hashicorp/raft-boltdb":      "raftstore",
	"go.etcd.io/bbolt":                      "raftstore",
	"github.com/nsqio/go-diskqueue":         "node/spool",
	"github.com/benbjohnson/immutable":      "node/registry",
	"github.com/hanwen/go-fuse":             "cmd/torture",
	"github.com/prometheus":                 "cmd/metrics",
	"github.com/julienschmidt/httprouter":   "httpapi",
	"github.com/gofrs/flock":                "node/files",
	"github.com/BurntSushi/toml":            "cmd/internal/tomlfile",
	"github.com/KimMachineGun/automemlimit": "cmd/nsqmesh",
	"github.com/golang/snappy":              "node/client",
	"github.com/klauspost/compress/s2":      "node/nsqd",
	"github.com/klauspost/compress/snappy":  "node/nsqd",
	"github.com/klauspost/compress/flate":   "node/nsqd",
	"github.com/netresearch/go-cron":        "node/internal/timetable",
	"html/template":                         "admin",
	"golang.org/x/text":                     "node/plaintext",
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

func checkImports(t *testing.T, rel string, f *ast.File) {
	dir := path.Dir(rel)
	allowed, known := allowedImports[dir]
	if !known {
		t.Errorf("%s: package %q is missing in allowedImports", rel, dir)
	}
	test := strings.HasSuffix(rel, "_test.go") || dir == "cmd/conformance"
	for _, spec := range f.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		if own, ok := strings.CutPrefix(imported, module); ok {
			if own != dir && !slices.Contains(anywhere, own) && !test && !slices.Contains(allowed, own) {
				t.Errorf("%s imports %s, which allowedImports does not list", rel, own)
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
