package main

import (
	"cmp"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// printedBy names the commands whose JSON a file below cmd or cmd/internal prints. The names begin the lines of
// jsonFile, so they must stay when a file is renamed.
var printedBy = map[string]string{
	"bench/compare.go":               "bench --compare",
	"bench/run.go":                   "bench",
	"cli/call.go":                    "any failure",
	"cli/command.go":                 "version",
	"cli/object.go":                  "any command",
	"cli/review.go":                  "any preview",
	"commands/apply.go":              "apply",
	"commands/backup.go":             "backup",
	"commands/cancel.go":             "message cancel",
	"commands/change.go":             "topic or channel change",
	"commands/channel_info.go":       "channel info",
	"commands/channels.go":           "channel list",
	"commands/consumers.go":          "consumer list",
	"commands/deadletters.go":        "dead-letter",
	"commands/deadletters_errors.go": "dead-letter errors",
	"commands/delivery.go":           "to-http, mirror",
	"commands/disk.go":               "node disk",
	"commands/drain.go":              "node drain",
	"commands/events.go":             "mesh events",
	"commands/export.go":             "export",
	"commands/find.go":               "message find, list",
	"commands/health.go":             "node health",
	"commands/lag.go":                "channel lag",
	"commands/mesh.go":               "mesh",
	"commands/message.go":            "message drop, move, release",
	"commands/node_info.go":          "node info",
	"commands/nodes.go":              "node list",
	"commands/policy.go":             "policy",
	"commands/policy_homes.go":       "policy",
	"commands/prestop.go":            "pre-stop",
	"commands/pub.go":                "pub",
	"commands/replay.go":             "channel replay",
	"commands/restore.go":            "backup restore",
	"commands/retry.go":              "channel retry",
	"commands/risk.go":               "node risk",
	"commands/stat.go":               "stat",
	"commands/status.go":             "status",
	"commands/tail.go":               "tail",
	"commands/tofile.go":             "to-file",
	"commands/topic_info.go":         "topic info",
	"commands/topics.go":             "topic list",
	"contexts/command.go":            "context",
	"keyring/keyring.go":             "keyring",
	"nsqmesh/completion.go":          "completion",
	"nsqmesh/config_command.go":      "config",
	"recovery/journal.go":            "journal",
	"recovery/journal_handback.go":   "journal hand-back",
	"recovery/raft.go":               "raft",
	"user/file.go":                   "user --file",
	"user/mesh.go":                   "user",
}

// TestPublicAPIOfCommands compares the JSON fields that commands print with the checked-in list. It
// reads the source, because a run would show no field that is omitted while all is well.
func TestPublicAPIOfCommands(t *testing.T) {
	lines := map[string]bool{}
	files, info := loadCommands(t)
	for name, file := range files {
		w := jsonWalker{info: info, file: file, add: func(field, kind string) {
			if printedBy[name] == "" {
				t.Fatalf("%s prints JSON: add it to printedBy", name)
			}
			lines[printedBy[name]+": "+field+" "+kind] = true
		}}
		for node := range ast.Preorder(file) {
			if call, ok := node.(*ast.CallExpr); ok {
				w.call(call, printedBy[name] != "")
			}
		}
	}
	compareWithList(t, jsonFile, lines)
}

// loadCommands returns the program's files that can use cmd/internal/cli, by their names in printedBy, and their types.
func loadCommands(t *testing.T) (map[string]*ast.File, *types.Info) {
	const format = `-f={{.ImportPath}}|{{.Export}}|{{join .GoFiles " "}}|{{.ImportPath}} {{join .Imports " "}}`
	exports, sources := map[string]string{}, map[string][]string{}
	for line := range strings.Lines(goList(t, "-export", "-deps", format, ".")) {
		parts := strings.Split(line, "|")
		exports[parts[0]] = parts[1]
		if slices.Contains(strings.Fields(parts[3]), module+"cmd/internal/cli") {
			sources[parts[0]] = strings.Fields(parts[2])
		}
	}
	positions, all := token.NewFileSet(), map[string]*ast.File{}
	open := func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) }
	config := types.Config{Importer: importer.ForCompiler(positions, "gc", open)}
	info := &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{},
	}
	for pkg, names := range sources {
		var files []*ast.File
		for _, name := range names {
			name = path.Join(strings.TrimPrefix(pkg, module+"cmd/"), name)
			file, err := parser.ParseFile(positions, "../"+name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			all[strings.TrimPrefix(name, "internal/")], files = file, append(files, file)
		}
		if _, err := config.Check(pkg, positions, files, info); err != nil {
			t.Fatal(err)
		}
	}
	return all, info
}

// jsonWalker finds the fields that one file prints. It passes each to add, with its path as jq writes it.
type jsonWalker struct {
	info *types.Info
	file *ast.File
	add  func(field, kind string)
}

// call adds what a call prints. Package json also encodes requests and files, so it counts only
// in a file that is known to print.
func (w jsonWalker) call(call *ast.CallExpr, filePrints bool) {
	name, _ := call.Fun.(*ast.Ident)
	if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
		name = selector.Sel
	}
	function, ok := w.info.Uses[name].(*types.Func)
	if !ok {
		return
	}
	switch strings.NewReplacer(module, "", "*", "").Replace(function.FullName()) {
	case "(cmd/internal/cli.Stdio).Show":
		w.value("", call.Args[0])
	case "(cmd/internal/cli.Table).Show", "cmd/internal/cli.PrintJSON":
		w.value("", call.Args[1])
	case "(cmd/internal/cli.Stdio).ShowBesideItems":
		w.entry("", call.Args[0], call.Args[1])
	case "encoding/json.Marshal", "(encoding/json.Encoder).Encode":
		if filePrints {
			w.value("", call.Args[0])
		}
	}
}

// value adds the fields of an expression. Those of a map are not in its type, but in its literal and assignments.
func (w jsonWalker) value(at string, e ast.Expr) {
	_, isMap := w.info.TypeOf(e).(*types.Map)
	if literal, ok := e.(*ast.CompositeLit); ok && isMap {
		for _, element := range literal.Elts {
			pair := element.(*ast.KeyValueExpr)
			w.entry(at, pair.Key, pair.Value)
		}
	} else if variable, ok := e.(*ast.Ident); ok && isMap && at == "" {
		w.assignments(variable)
	} else {
		w.typed(at, w.info.TypeOf(e), nil)
	}
}

func (w jsonWalker) assignments(variable *ast.Ident) {
	isVariable := func(e ast.Expr) bool {
		name, _ := e.(*ast.Ident)
		return w.info.ObjectOf(name) == w.info.ObjectOf(variable)
	}
	for node := range ast.Preorder(w.file) {
		if s, ok := node.(*ast.AssignStmt); ok {
			if index, ok := s.Lhs[0].(*ast.IndexExpr); ok && isVariable(index.X) {
				w.entry("", index.Index, s.Rhs[0])
			} else if isVariable(s.Lhs[0]) {
				w.value("", s.Rhs[0])
			}
		}
	}
}

func (w jsonWalker) entry(at string, key, value ast.Expr) {
	name := "*"
	if known := w.info.Types[key].Value; known != nil {
		name = constant.StringVal(known)
	}
	w.value(at+"."+name, value)
}

// typed adds the fields of a type. outer holds the types that contain it, so that a recursive one ends.
func (w jsonWalker) typed(at string, t types.Type, outer []types.Type) {
	if slices.Contains(outer, t) {
		return
	}
	outer = append(outer, t)
	if kind := jsonKind(t); kind != "" {
		if at != "" {
			w.add(at, kind)
		}
		return
	}
	switch t := t.Underlying().(type) {
	case *types.Pointer:
		w.typed(at, t.Elem(), outer)
	case *types.Map:
		w.typed(at+".*", t.Elem(), outer)
	case interface{ Elem() types.Type }:
		w.typed(at+"[]", t.Elem(), outer)
	case *types.Struct:
		for i := range t.NumFields() {
			field := t.Field(i)
			name, _, _ := strings.Cut(reflect.StructTag(t.Tag(i)).Get("json"), ",")
			if field.Embedded() && name == "" {
				w.typed(at, field.Type(), outer)
			} else if field.Exported() && name != "-" {
				w.typed(at+"."+cmp.Or(name, field.Name()), field.Type(), outer)
			}
		}
	}
}

// jsonKind returns the JSON type of a single value, or "" for a type that contains others.
func jsonKind(t types.Type) string {
	basic, isBasic := t.Underlying().(*types.Basic)
	switch {
	case types.IsInterface(t), t.String() == "encoding/json.RawMessage":
		return "any"
	case t.String() == "[]byte", types.NewMethodSet(t).Lookup(nil, "MarshalText") != nil:
		return "string"
	case !isBasic:
		return ""
	case basic.Info()&types.IsNumeric != 0:
		return "number"
	}
	return basic.Name()
}
