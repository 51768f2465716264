package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
)

// description is the part of the OpenAPI document that the tests read.
type description struct {
	Paths      map[string]map[string]describedOperation
	Components struct{ Schemas map[string]*schema }
}

type describedOperation struct {
	Servers    []struct{ Description string }
	Parameters []struct {
		Name, In string
		Required bool
	}
	Responses map[string]struct {
		Description string
		Content     map[string]struct{ Schema *schema }
	}
}

type schema struct {
	Ref                         string `json:"$ref"`
	Type                        any
	AnyOf                       []*schema
	Properties                  map[string]*schema
	Items, AdditionalProperties *schema
}

func readDescription(t *testing.T) (d description) {
	if err := json.Unmarshal([]byte(readPage(t, "../../admin/openapi.json")), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

// misfits returns the places where a value has a field or a type that its schema does not.
func (d description) misfits(at string, value any, s *schema) (all []string) {
	switch {
	case s == nil:
		return []string{at + " is not described"}
	case s.Ref != "":
		return d.misfits(at, value, d.Components.Schemas[path.Base(s.Ref)])
	case s.AnyOf != nil && value != nil:
		return d.misfits(at, value, s.AnyOf[0])
	case s.Type == nil:
		return nil
	}
	kind := "null"
	switch value := value.(type) {
	case map[string]any:
		kind = "object"
		for name, field := range value {
			of := s.Properties[name]
			if of == nil {
				of = s.AdditionalProperties
			}
			all = append(all, d.misfits(at+"."+name, field, of)...)
		}
	case []any:
		kind = "array"
		for _, item := range value {
			all = append(all, d.misfits(at+"[]", item, s.Items)...)
		}
	case string:
		kind = "string"
	case bool:
		kind = "boolean"
	case float64:
		kind = "number"
	}
	if !strings.Contains(strings.ReplaceAll(fmt.Sprint(s.Type), "integer", "number"), kind) {
		all = append(all, fmt.Sprintf("%s is %s, not %v", at, kind, s.Type))
	}
	return all
}

func TestEachPortAnswersReadsAsDescribed(t *testing.T) {
	o := operator{T: t, nodes: servertest.StartMesh(t, 2, func(o *server.Options) { o.AdminHTTPAddress = "127.0.0.1:0" })}
	o.applies("[policy.t]\nretain = '1h'\n[topic.t]\nchannels = ['c', 'd']", 0, "made")
	o.publish(0, "t", "m", 3)
	o.consume(0, "t", "d", func(*nsq.Message) {})
	n, d, compared := o.nodes[0], readDescription(t), 0
	ports := map[string]string{"nsqd": n.HTTP, "lookup": n.LookupHTTP, "admin": n.AdminHTTP}
	values := map[string]string{"topic": "t", "channel": "c", "node": n.HTTP, "id": "1000000000000001"}
	for target, methods := range d.Paths {
		op, query := methods["get"], url.Values{"format": {"json"}, "wait": {"0s"}}
		if strings.HasPrefix(target, "/api/v1/queue/") { // these refuse the arguments that they do not know
			query = url.Values{"channel": {values["channel"]}}
		}
		want := op.Responses["200"].Content["application/json"].Schema
		for _, p := range op.Parameters {
			target = strings.ReplaceAll(target, "{"+p.Name+"}", values[p.Name])
			if p.Required && p.In == "query" {
				query.Set(p.Name, values[p.Name])
			}
		}
		for i := 0; want != nil && i < len(op.Servers); i++ {
			port := op.Servers[i].Description
			status, answer := getJSON(t, "http://"+ports[port]+target+"?"+query.Encode())
			if status == http.StatusOK {
				compared++
				for _, misfit := range d.misfits("answer", answer, want) {
					t.Errorf("%s on the %s port: %s", target, port, misfit)
				}
			} else if op.Responses[fmt.Sprint(status)].Description == "" || fmt.Sprint(answer) == "map[message:NOT_FOUND]" {
				t.Errorf("%s on the %s port: %d %v", target, port, status, answer)
			}
		}
	}
	if compared < 90 {
		t.Errorf("compared only %d answers", compared)
	}
}

func getJSON(t *testing.T, target string) (status int, answer any) {
	resp, err := http.Get(target)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	if err := json.Unmarshal(body, &answer); err != nil {
		t.Errorf("%s: %v: %.100s", target, err, body)
	}
	return resp.StatusCode, answer
}

// Each argument that a handler reads is described for some route, and each described argument and code is in the source.
func TestDescriptionHasTheArgumentsOfTheHandlers(t *testing.T) {
	var source string
	for _, dir := range []string{"httpapi", "admin", "internal/nodehttp", "node/backup"} {
		files, _ := filepath.Glob("../../" + dir + "/*.go")
		for _, file := range files {
			if !strings.HasSuffix(file, "_test.go") && !strings.HasPrefix(filepath.Base(file), "operations") {
				source += readPage(t, file)
			}
		}
	}
	var described []string
	code := regexp.MustCompile(`[A-Z]+_[A-Z_]+`)
	for _, methods := range readDescription(t).Paths {
		for _, op := range methods {
			for _, p := range op.Parameters {
				if p.In == "query" {
					described = append(described, p.Name+`"`)
				}
			}
			for _, r := range op.Responses {
				described = append(described, code.FindAllString(r.Description, -1)...)
			}
		}
	}
	for _, word := range described {
		if !strings.Contains(source, `"`+word) {
			t.Errorf("no handler has %s", word)
		}
	}
	read := regexp.MustCompile(`(?:\b(?:q|own|Query\(\))(?:\.\w+\(|\[)|\(q, )"([a-z_]+")`).FindAllStringSubmatch(source, -1)
	for _, m := range read {
		if !slices.Contains(described, m[1]) {
			t.Errorf(`the argument "%s is not described`, m[1])
		}
	}
	if len(read) < 80 {
		t.Errorf("found only %d arguments", len(read))
	}
}
