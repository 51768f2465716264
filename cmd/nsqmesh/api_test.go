package main

import (
	"flag"
	"fmt"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var writeAPI = flag.Bool("write-api", false, "rewrite "+apiFile+" and "+jsonFile)

const (
	apiFile    = "testdata/api.txt"
	jsonFile   = "testdata/json.txt"
	apiCommand = "go test ./cmd/nsqmesh -run TestPublicAPI -write-api"
)

// publicPackages are those whose API is stable (docs/stability.md).
var publicPackages = []string{"node/client", "node/client/watch", "httpapi/follow", "httpapi/api", "cmd/server", "cmd/server/servertest"}

// opaqueTypes are made and used only by a node. Programs may name them, and no more.
var opaqueTypes = []string{"node/nsqd.Authorizer"}

// TestPublicAPI compares the exported names of the public packages, and of the types that they reach, with the checked-in list.
func TestPublicAPI(t *testing.T) {
	w := apiWalker{lines: map[string]bool{}, seen: map[*types.TypeName]bool{}}
	for _, pkg := range loadPublicPackages(t) {
		for _, name := range pkg.Scope().Names() {
			if o := pkg.Scope().Lookup(name); o.Exported() {
				w.object(o)
			}
		}
	}
	compareWithList(t, apiFile, w.lines)
}

// compareWithList fails unless a file has exactly these lines. With -write-api it writes them first.
func compareWithList(t *testing.T, file string, lines map[string]bool) {
	now := slices.Sorted(maps.Keys(lines))
	if *writeAPI {
		if err := os.WriteFile(file, []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	listed := strings.Split(strings.TrimSpace(string(text)), "\n")
	for _, line := range listed {
		if !lines[line] {
			t.Errorf("gone or changed, which breaks programs if it was released: %s", line)
		}
	}
	for _, line := range now {
		if !slices.Contains(listed, line) {
			t.Errorf("new, and to be kept from its release on: %s", line)
		}
	}
	if t.Failed() {
		t.Logf("if that is intended, run: %s", apiCommand)
	}
}

// loadPublicPackages reads the types of the public packages from the compiler's export data.
func loadPublicPackages(t *testing.T) (all []*types.Package) {
	args := []string{"-export", "-f={{.Export}}"}
	for _, dir := range publicPackages {
		args = append(args, module+dir)
	}
	files := strings.Split(goList(t, args...), "\n")
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(files[slices.Index(publicPackages, strings.TrimPrefix(path, module))])
	})
	for _, dir := range publicPackages {
		pkg, err := from.Import(module + dir)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, pkg)
	}
	return all
}

func goList(t *testing.T, args ...string) string {
	cmd := exec.Command("go", append([]string{"list"}, args...)...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// apiWalker collects one line for each thing that a program can use.
type apiWalker struct {
	lines map[string]bool
	seen  map[*types.TypeName]bool
}

func qualified(o types.Object) string {
	return strings.TrimPrefix(o.Pkg().Path(), module) + "." + o.Name()
}

func (w *apiWalker) add(of types.Object, format string, args ...any) {
	w.lines[qualified(of)+fmt.Sprintf(format, args...)] = true
}

func (w *apiWalker) object(o types.Object) {
	switch o := o.(type) {
	case *types.TypeName:
		w.typeName(o)
	case *types.Const:
		w.add(o, " const %s", w.describe(o.Type()))
	case *types.Var:
		w.add(o, " var %s", w.describe(o.Type()))
	default:
		w.add(o, " %s", w.describe(o.Type()))
	}
}

// typeName adds a type of this module, with its exported fields and methods.
func (w *apiWalker) typeName(o *types.TypeName) {
	if w.seen[o] || o.Pkg() == nil || !strings.HasPrefix(o.Pkg().Path(), module) {
		return
	}
	w.seen[o] = true
	if slices.Contains(opaqueTypes, qualified(o)) {
		w.add(o, " opaque")
		return
	}
	if o.IsAlias() {
		w.add(o, " = %s", w.describe(types.Unalias(o.Type())))
		return
	}
	receiver := types.Type(types.NewPointer(o.Type()))
	switch u := o.Type().Underlying().(type) {
	case *types.Struct:
		w.add(o, " struct")
		w.fields(o, u)
	case *types.Interface:
		w.add(o, " interface of %d", u.NumMethods()) // another method breaks those who implement it
		receiver = o.Type()
	default:
		w.add(o, " type %s", w.describe(u))
	}
	for m := range types.NewMethodSet(receiver).Methods() {
		if m.Obj().Exported() {
			w.add(o, ".%s %s", m.Obj().Name(), w.describe(m.Type()))
		}
	}
}

func (w *apiWalker) fields(of *types.TypeName, s *types.Struct) {
	for i := range s.NumFields() {
		f := s.Field(i)
		inner, isStruct := f.Type().Underlying().(*types.Struct)
		switch {
		case f.Exported():
			w.add(of, ".%s field %s", f.Name(), strings.TrimSpace(w.describe(f.Type())+" "+s.Tag(i)))
		case f.Embedded() && isStruct:
			w.fields(of, inner)
		}
	}
}

// describe returns a type without the names of parameters, and adds the types that it reaches.
func (w *apiWalker) describe(t types.Type) string {
	list := func(vars *types.Tuple) (all []string) {
		for v := range vars.Variables() {
			all = append(all, w.describe(v.Type()))
		}
		return all
	}
	switch t := t.(type) {
	case *types.Signature:
		in := list(t.Params())
		if last := len(in) - 1; t.Variadic() {
			in[last] = "..." + strings.TrimPrefix(in[last], "[]")
		}
		return strings.TrimSuffix(fmt.Sprintf("func(%s) (%s)", strings.Join(in, ", "), strings.Join(list(t.Results()), ", ")), " ()")
	case interface{ Obj() *types.TypeName }:
		w.typeName(t.Obj())
	case *types.Map:
		return "map[" + w.describe(t.Key()) + "]" + w.describe(t.Elem())
	case *types.Slice:
		return "[]" + w.describe(t.Elem())
	case interface{ Elem() types.Type }:
		w.describe(t.Elem())
	case *types.Struct:
		for f := range t.Fields() {
			w.describe(f.Type())
		}
	}
	return types.TypeString(t, (*types.Package).Name)
}

// Go adds to a program's go.sum what the packages that it imports need, and their tests, too.
func TestClientsNeedNoLibraryOfTheServer(t *testing.T) {
	args := []string{"-deps", "-test", "-f={{with .Module}}{{.Path}}{{end}}"}
	for _, dir := range publicPackages {
		if !strings.HasPrefix(dir, "cmd/server") {
			args = append(args, module+dir)
		}
	}
	got := slices.Compact(slices.Sorted(strings.FieldsSeq(goList(t, args...))))
	ofGoNSQ := strings.FieldsSeq(goList(t, "-deps", "-f={{with .Module}}{{.Path}}{{end}}", "github.com/nsqio/go-nsq"))
	want := slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq([]string{strings.TrimSuffix(module, "/")}, ofGoNSQ))))
	if !slices.Equal(got, want) {
		t.Errorf("the client's packages and their tests need %v, want %v; tests with real nodes belong in node/client/integration", got, want)
	}
}

func TestPackageCommentsSayWhetherTheAPIIsStable(t *testing.T) {
	// With a pattern of import paths, Go would download the go.mod of every module in the graph, which no build needs.
	list := goList(t, "-f={{if and .GoFiles (ne .Name \"main\")}}{{.ImportPath}}{{range .GoFiles}} {{.}}{{end}}{{end}}", "../../...")
	for line := range strings.Lines(list) {
		words := strings.Fields(line)
		dir := strings.TrimPrefix(words[0], module)
		want := "This package is a part of the program and may change"
		if slices.Contains(publicPackages, dir) {
			want = "The exported API of this package is stable"
		}
		says := func(file string) bool {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join("..", "..", dir, file), nil, parser.PackageClauseOnly|parser.ParseComments)
			return err == nil && strings.Contains(strings.Join(strings.Fields(f.Doc.Text()), " "), want)
		}
		if !strings.Contains(dir, "internal/") && !slices.ContainsFunc(words[1:], says) {
			t.Errorf("the comment of package %s must say: %s.", dir, want)
		}
	}
}
