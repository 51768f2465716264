package admin

import (
	"bytes"
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/httpapi/nodehttp"
	"github.com/nsqmesh/nsqmesh/httpapi/openapi"
)

var update = flag.Bool("update", false, "write openapi.json")

// allPorts returns the routes of a node that has every optional part.
func allPorts(t *testing.T) []openapi.Port {
	a, _ := everyKindOfUser(t)
	a.Doors = &Doors{}
	shared := newRouter("")
	a.addAPI(shared, nodehttp.Entry{})
	nsqd := httpapi.NewNsqd(httpapi.NsqdOptions{
		Metadata: struct{ httpapi.Metadata }{}, History: struct{ httpapi.History }{},
		Audit: func() (json.RawMessage, error) { return nil, nil },
	})
	lookupd := httpapi.NewLookupd(httpapi.LookupdOptions{
		Metadata: struct{ httpapi.LookupdMetadata }{}, Mesh: struct{ httpapi.Mesh }{}, Raft: struct{ httpapi.Raft }{},
	}).(interface{ Operations() []openapi.Operation })
	return []openapi.Port{
		{Name: "admin", Number: 4171, Operations: a.pagesRouter(http.NotFoundHandler()).operations},
		{Name: "nsqd", Number: 4151, Operations: append(nsqd.Operations(), shared.operations...)},
		{Name: "lookup", Number: 4161, Operations: append(lookupd.Operations(), shared.operations...)},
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

func addComments(all map[string]string, pkg string, spec *ast.TypeSpec) {
	structure, ok := spec.Type.(*ast.StructType)
	if !ok {
		return
	}
	for _, field := range structure.Fields.List {
		for _, name := range field.Names {
			all[pkg+"."+spec.Name.Name+"."+name.Name] = strings.TrimSpace(field.Comment.Text())
		}
	}
}

func TestOpenAPIHasExactlyTheRoutes(t *testing.T) {
	want, err := openapi.Document(allPorts(t), openapi.Types{Comments: fieldComments(t), EncodedAs: map[reflect.Type]any{
		reflect.TypeFor[Rate]():         new(float64),
		reflect.TypeFor[Values]():       []*float64{},
		reflect.TypeFor[stockLatency](): object{},
	}})
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile("openapi.json", want, 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !bytes.Equal(openAPIDocument, want) {
		t.Error("openapi.json does not match the routes and types; run go test ./admin -run OpenAPI -update")
	}
}

func TestOpenAPIHasEveryKindOfAction(t *testing.T) {
	for kind := range actions {
		if slices.ContainsFunc(anyAction.Variants, func(v openapi.Variant) bool { return v.Value == string(kind) }) != kind.Known() {
			t.Errorf("anyAction and actions differ about %s", kind)
		}
	}
	values := object{
		"topic": "t", "channel": "c", "to": "u", "nodes": []string{"n"}, "body": "m", "client": "c", "from": "start",
		"pattern": "t*", "policy": object{"retain": "1h"}, "ids": []string{"0000000000000001"},
	}
	for _, v := range anyAction.Variants {
		for _, fields := range []string{v.Required + " policy", v.Required + " " + v.Optional} { // a change needs policy or unset
			request := object{"kind": v.Value}
			for field := range strings.FieldsSeq(fields) {
				request[field] = values[field]
			}
			var act Action
			text, _ := json.Marshal(request)
			json.Unmarshal(text, &act)
			if err := act.check(); err != nil {
				t.Errorf("%s: %v", text, err)
			}
		}
	}
}
