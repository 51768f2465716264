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
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

var update = flag.Bool("update", false, "write openapi.json")

// operation describes a route for the OpenAPI document.
type operation struct {
	summary string
	query   []string // "name: what it is"
	body    any
	result  any // nil is a stream of events
}

var (
	listQuery = []string{"search: part of the name", "regexp: regular expression for the name",
		"sort: column; prefix it with - for descending order", "page: from 1", "per_page: up to 1000"}
	peekQuery = []string{"state: waiting, in_flight or deferred", "node: name or address; repeatable", "max: up to 100 per node"}
	findQuery = []string{"topic: name or pattern; repeatable; all if it is left out", "channel: only messages that it has", "text: part of the body, or an id",
		"ignore_case: true or false", "id: of the message, or of the original of a dead letter", "from: published then or later", "until: published before then",
		"state: waiting, in_flight, deferred, dead or retained; repeatable", "node: name; repeatable", "max: up to 1000",
		"timeout: after which the answer has what was found so far; up to 10s", "next: from the page before, whose other parameters stay"}
	listingQuery = []string{"topic: repeatable; all if it is left out", "with: details, consumers or keys; repeatable",
		"depth: instead of --admin-alert-depth", "behind: instead of --admin-alert-behind"}
	historyQuery = []string{"of: topic, topic:channel or, for all, empty; repeatable", "node: on one node", "span: hour or day",
		"points: maximum number of values"}
)

var operations = map[string]operation{
	"GET /overview":                                   {"Summary of the mesh, with its alerts", nil, nil, Overview{}},
	"GET /topics":                                     {"Topics", listQuery, nil, TopicList{}},
	"GET /topics/{topic}":                             {"One topic, on each node and in each channel", nil, nil, TopicDetail{}},
	"GET /topics/{topic}/messages":                    {"Peek at messages in the topic queue", peekQuery[1:], nil, Peek{}},
	"GET /topics/{topic}/channels/{channel}":          {"One channel, on each node, with its consumers", nil, nil, ChannelDetail{}},
	"GET /topics/{topic}/channels/{channel}/messages": {"Peek at messages of a channel", peekQuery, nil, Peek{}},
	"GET /messages":                                   {"Find messages on all nodes, a page at a time", findQuery, nil, api.Found{}},
	"GET /channels":                                   {"Channels", listQuery, nil, ChannelList{}},
	"GET /nodes":                                      {"Nodes", listQuery, nil, NodeList{}},
	"GET /nodes/{node}":                               {"Details of one node, by name, id or HTTP address", nil, nil, NodeDetail{}},
	"GET /consumers":                                  {"Consumers", listQuery, nil, ClientList{}},
	"GET /listing":                                    {"Nodes, topics and channels of one moment, without pages", listingQuery, nil, Listing{}},
	"GET /traffic":                                    {"Only the counters, for polling", []string{"topic: the only one", "channel: the only one"}, nil, Traffic{}},
	"GET /risk":                                       {"What nodes that are down mean for messages, and what the failure of each other node would", nil, nil, Risk{}},
	"GET /disk":                                       {"What fills the data directories, by topic and by node", []string{"node: name, id or HTTP address of the only one"}, nil, Disk{}},
	"GET /mesh":                                       {"Members, and whether their registries agree", nil, nil, MeshView{}},
	"GET /policies":                                   {"Policies of the mesh and of the nodes' config files", nil, nil, PolicyList{}},
	"GET /users":                                      {"Users of the mesh and of the users file", nil, nil, api.Users{}},
	"POST /users":                                     {"Create, change or delete a user on all nodes", nil, api.UserChange{}, api.UserChanged{}},
	"GET /definition":                                 {"Policies, topics and channels", nil, nil, api.Export{}},
	"POST /definition/plan":                           {"The actions that give the mesh a definition", nil, api.Wanted{}, Rollout{}},
	"GET /lookup":                                     {"Topics without a producer, and the lookup addresses", nil, nil, LookupView{}},
	"GET /counter":                                    {"Messages that channels received since their nodes started", nil, nil, Counter{}},
	"GET /history":                                    {"History of depth, rates and latency", historyQuery, nil, History{}},
	"GET /audit":                                      {"Actions and node events", nil, nil, Audit{}},
	"POST /actions":                                   {"Perform an action", nil, Action{}, Result{}},
	"POST /actions/preview":                           {"The plan of an action, which is not performed", nil, Action{}, Result{}},
	"GET /events":                                     {"Changes as server-sent events, the data of each a Change", []string{"of: topic, topic:channel or *; repeatable"}, nil, nil},
}

// schemas collects the schemas of types by name.
type schemas struct {
	all  object
	docs map[string]string // "Type.Field": its comment
}

func (s *schemas) of(t reflect.Type) object {
	switch t {
	case reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case reflect.TypeFor[time.Duration]():
		return object{"type": "integer", "description": "nanoseconds"}
	case reflect.TypeFor[Rate]():
		return object{"type": []string{"number", "null"}}
	case reflect.TypeFor[Values]():
		return object{"type": "array", "items": object{"type": []string{"number", "null"}}}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return object{"oneOf": []any{s.of(t.Elem()), object{"type": "null"}}}
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return object{"type": "string", "contentEncoding": "base64"}
		}
		return object{"type": "array", "items": s.of(t.Elem())}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": s.of(t.Elem())}
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Float64:
		return object{"type": "number"}
	case reflect.Struct:
		return s.structure(t)
	}
	return object{"type": "integer"}
}

func (s *schemas) structure(t reflect.Type) object {
	if t.Name() != "" {
		if _, done := s.all[t.Name()]; !done {
			s.all[t.Name()] = object{}
			s.all[t.Name()] = s.fields(t)
		}
		return object{"$ref": "#/components/schemas/" + t.Name()}
	}
	return s.fields(t)
}

// fields returns the fields that encoding/json writes, including those of embedded structs unless an outer field hides them.
func (s *schemas) fields(t reflect.Type) object {
	properties := object{}
	var add func(t reflect.Type, depth int)
	at := map[string]int{}
	add = func(t reflect.Type, depth int) {
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		for f := range t.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			switch {
			case f.Anonymous && name == "":
				add(f.Type, depth+1)
			case name == "" || name == "-":
			case at[name] == 0 || at[name] > depth:
				at[name] = depth
				properties[name] = described(s.of(f.Type), s.docs[t.Name()+"."+f.Name])
			}
		}
	}
	add(t, 1)
	return object{"type": "object", "properties": properties}
}

func described(schema object, comment string) object {
	if comment == "" {
		return schema
	}
	if before, ok := schema["description"]; ok {
		comment = before.(string) + "; " + comment
	}
	schema["description"] = comment
	return schema
}

// comments returns the source comments of struct fields.
func comments(t *testing.T) map[string]string {
	docs := map[string]string{}
	const shared = "../httpapi/api/"
	for _, name := range []string{shared + "lookupd.go", shared + "nsqd.go", shared + "plan.go", shared + "journals.go", "model.go", "events.go", "api.go", "safety.go", "stakes.go", "risk.go", "disk.go", shared + "disk.go"} {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return true
			}
			structure, ok := spec.Type.(*ast.StructType)
			if !ok {
				return true
			}
			for _, field := range structure.Fields.List {
				for _, name := range field.Names {
					docs[spec.Name.Name+"."+name.Name] = strings.TrimSpace(field.Comment.Text())
				}
			}
			return true
		})
	}
	return docs
}

var pathParameter = regexp.MustCompile(`\{(\w+)\}`)

func (s *schemas) operation(r route, o operation) object {
	parameters := []any{}
	for _, m := range pathParameter.FindAllStringSubmatch(r.path, -1) {
		parameters = append(parameters, object{"name": m[1], "in": "path", "required": true, "schema": object{"type": "string"}})
	}
	for _, q := range o.query {
		name, what, _ := strings.Cut(q, ": ")
		parameters = append(parameters, object{"name": name, "in": "query", "description": what, "schema": object{"type": "string"}})
	}
	ok := object{"description": "OK", "content": object{"text/event-stream": object{"schema": s.of(reflect.TypeFor[Change]())}}}
	if o.result != nil {
		ok["content"] = object{"application/json": object{"schema": s.of(reflect.TypeOf(o.result))}}
	}
	failure := object{"description": "an error", "content": object{"application/json": object{"schema": object{
		"type": "object", "properties": object{"message": object{"type": "string"}},
	}}}}
	doc := object{"summary": o.summary, "description": "Needs the role " + r.need(new(http.Request)).Rights.Role().String() + ".", "parameters": parameters, "responses": object{"200": ok, "default": failure}}
	if o.body != nil {
		doc["requestBody"] = object{"required": true, "content": object{"application/json": object{"schema": s.of(reflect.TypeOf(o.body))}}}
	}
	return doc
}

func TestOpenAPI(t *testing.T) {
	s := &schemas{all: object{}, docs: comments(t)}
	paths := object{}
	documented := 0
	for _, r := range New(Options{}).routes() {
		o, ok := operations[r.method+" "+strings.TrimPrefix(r.path, apiBase)]
		if !ok {
			t.Errorf("%s %s is not documented", r.method, r.path)
			continue
		}
		documented++
		of, _ := paths[r.path].(object)
		if of == nil {
			of = object{}
			paths[r.path] = of
		}
		of[strings.ToLower(r.method)] = s.operation(r, o)
	}
	if documented != len(operations) {
		t.Errorf("%d operations are documented, %d are served", len(operations), documented)
	}
	kinds := []string{}
	for k := range actions {
		kinds = append(kinds, string(k))
	}
	slices.Sort(kinds)
	s.all["Action"].(object)["properties"].(object)["kind"] = object{"type": "string", "enum": kinds}
	doc := object{
		"openapi": "3.1.0",
		"info": object{"title": "nsqmesh admin", "version": "1",
			"description": "The data and actions of the admin pages. Nodes that did not answer are named in missing."},
		"paths":      paths,
		"components": object{"schemas": s.all, "securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}}},
		"security":   []any{object{"token": []any{}}, object{}},
	}
	want, err := json.MarshalIndent(doc, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	want = append(want, '\n')
	if *update {
		if err := os.WriteFile("openapi.json", want, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if !bytes.Equal(openAPIDocument, want) {
		t.Error("openapi.json does not match the routes and types; run go test ./admin -run OpenAPI -update")
	}
}
