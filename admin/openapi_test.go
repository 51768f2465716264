package admin_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

var update = flag.Bool("update", false, "write openapi.json")

// allPorts returns the routes of a node that has every optional part.
func allPorts(t *testing.T) []openapi.Port {
	pages, shared := admin.OwnOperations(t)
	nsqd := httpapi.NewNsqd(httpapi.NsqdOptions{
		Metadata: struct{ httpapi.Metadata }{}, History: struct{ httpapi.History }{},
		Audit: func() (json.RawMessage, error) { return nil, nil },
	})
	lookupd := httpapi.NewLookupd(httpapi.LookupdOptions{
		Metadata: struct{ httpapi.LookupdMetadata }{}, Mesh: struct{ httpapi.Mesh }{}, Raft: struct{ httpapi.Raft }{},
	}).(interface{ Operations() []openapi.Operation })
	return []openapi.Port{
		{Name: "admin", Number: 4171, Operations: pages},
		{Name: "nsqd", Number: 4151, Operations: append(nsqd.Operations(), shared...)},
		{Name: "lookup", Number: 4161, Operations: append(lookupd.Operations(), shared...)},
	}
}

// fieldComments returns the comments of struct fields in the source.
func fieldComments(t *testing.T) map[string]string {
	all := map[string]string{}
	for _, dir := range []string{".", "../httpapi", "../httpapi/api", "../internal/*", "../node/policy", "../node/access"} {
		files, _ := filepath.Glob(dir + "/*.go")
		for _, name := range files {
			f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			for n := range ast.Preorder(f) {
				if spec, ok := n.(*ast.TypeSpec); ok {
					addComments(all, f.Name.Name, spec)
				}
			}
		}
	}
	return all
}

// addComments adds the description of each field of a struct: the comment above it if that begins with
// its name, or else the one behind it. Readers know only the JSON, so Go's field names are translated.
func addComments(all map[string]string, pkg string, spec *ast.TypeSpec) {
	structure, ok := spec.Type.(*ast.StructType)
	if !ok {
		return
	}
	inJSON := jsonNames(structure)
	for _, field := range structure.Fields.List {
		for _, name := range field.Names {
			text := strings.TrimSpace(field.Comment.Text())
			if doc := strings.Join(strings.Fields(field.Doc.Text()), " "); strings.HasPrefix(doc, name.Name+" ") {
				text = wordOfComment.ReplaceAllStringFunc(doc, func(word string) string { return cmp.Or(inJSON[word], word) })
			}
			all[pkg+"."+spec.Name.Name+"."+name.Name] = text
		}
	}
}

// wordOfComment matches a word that may name a field. The first word of a later sentence has its
// capital anyway, so it is matched with the full stop before it, and equals no name.
var wordOfComment = regexp.MustCompile(`(\. )?\w+`)

// jsonNames maps the Go names of a struct's fields to their names in JSON, as code in Markdown.
func jsonNames(structure *ast.StructType) map[string]string {
	all := map[string]string{}
	for _, field := range structure.Fields.List {
		if field.Tag == nil || len(field.Names) == 0 {
			continue
		}
		tag := reflect.StructTag(strings.Trim(field.Tag.Value, "`"))
		if name, _, _ := strings.Cut(tag.Get("json"), ","); name != "" && name != "-" {
			all[field.Names[0].Name] = "`" + name + "`"
		}
	}
	return all
}

func TestOpenAPIHasExactlyTheRoutes(t *testing.T) {
	want, err := openapi.Document(allPorts(t), openapi.Types{Comments: fieldComments(t), EncodedAs: map[reflect.Type]any{
		reflect.TypeFor[admin.Rate]():         new(float64),
		reflect.TypeFor[admin.Values]():       []*float64{},
		reflect.TypeFor[admin.StockLatency](): admin.Object{},
	}})
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile("openapi.json", want, 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !bytes.Equal(admin.OpenAPIDocument, want) {
		t.Error("openapi.json does not match the routes and types; run go test ./admin -run OpenAPI -update")
	}
}

func TestTheReferenceOffersNothingThatARouteLacks(t *testing.T) {
	var document struct {
		Paths      map[string]struct{ Post json.RawMessage }
		Components struct {
			Schemas map[string]struct{ Properties map[string]any }
		}
	}
	if err := json.Unmarshal(admin.OpenAPIDocument, &document); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]bool{"/topic/empty": false, "/channel/empty": false, "/channel/pause": true} {
		if got := bytes.Contains(document.Paths[path].Post, []byte(`"mesh"`)); got != want {
			t.Errorf("%s offers scope=mesh: %t", path, got)
		}
	}
	answerOf := func(path string) []string {
		name := regexp.MustCompile(`schemas/(\w+)`).FindSubmatch(document.Paths[path].Post)[1]
		return slices.Sorted(maps.Keys(document.Components.Schemas[string(name)].Properties))
	}
	want := slices.DeleteFunc(answerOf("/finish"), func(field string) bool { return field == "messages" || strings.HasPrefix(field, "max_") })
	for _, path := range []string{"/touch", "/fail", "/reject", "/postpone"} {
		got := slices.DeleteFunc(answerOf(path), func(field string) bool { return field == "cancelled" && path == "/touch" })
		if !slices.Equal(got, want) || !slices.Contains(answerOf("/finish"), "messages") {
			t.Errorf("%s answers with %q, and /finish with %q", path, got, answerOf("/finish"))
		}
	}
}
