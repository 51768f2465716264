package server

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// This file makes valid requests from the OpenAPI description, which is generated from the routers.

// place is the part of a request that holds an input.
type place int

const (
	inPath place = iota
	inQuery
	inForm
	inHeader
	inJSON
	asBody
)

// room returns how many bytes a node accepts there, with some to spare.
func (p place) room() int {
	if p == inPath || p == inQuery || p == inHeader {
		return 56 << 10
	}
	return 96 << 10
}

// mostValues stays below the number of arguments that package url parses.
func (p place) mostValues() int {
	if p == inJSON {
		return 19_000
	}
	return 9000
}

// input is an argument, a header, a field or a whole body.
type input struct {
	place          place
	name, jsonType string
	required       bool
}

// holding returns a value of the input's type that consists of some texts.
func (in input) holding(texts ...string) any {
	switch {
	case in.jsonType == "object":
		object := map[string]any{}
		for _, text := range texts {
			object[text] = nil
		}
		return object
	case in.jsonType == "array" || len(texts) > 1:
		return texts
	}
	return texts[0]
}

type inputValues map[input]any

func texts(value any) []string {
	if list, ok := value.([]string); ok {
		return list
	}
	return []string{fmt.Sprint(value)}
}

// probedRoute is a route at one port. One that takes actions is listed once for each kind.
type probedRoute struct {
	port, method, path, kind string
	inputs                   []input

	// takesList is set if the JSON fields are those of an element of the body.
	takesList bool
}

func (r probedRoute) String() string {
	return strings.TrimSpace(strings.Join([]string{r.port, r.method, r.path, r.kind}, " "))
}

func (r probedRoute) with(more ...input) probedRoute {
	r.inputs = slices.Concat(r.inputs, more)
	return r
}

type schema struct {
	Ref        string `json:"$ref"`
	Type       any
	Const      string
	Required   []string
	Properties map[string]schema
	Items      *schema
	OneOf      []schema
}

func (s schema) jsonType() string {
	if nullable, ok := s.Type.([]any); ok {
		return fmt.Sprint(nullable[0])
	}
	return fmt.Sprint(s.Type)
}

// fields returns the properties as inputs. If required is nil, all are.
func (s schema) fields(at place, required []string) (all []input) {
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		in := input{at, name, s.Properties[name].jsonType(), required == nil || slices.Contains(required, name) || name == "policy"}
		if at == inForm && in.jsonType == "array" {
			in.name = strings.TrimSuffix(name, "s")
		}
		all = append(all, in)
	}
	return all
}

type description struct {
	Paths map[string]map[string]struct {
		Servers    []struct{ Description string }
		Parameters []struct {
			Name, In string
			Required bool
			Schema   schema
		}
		RequestBody struct {
			Content map[string]struct{ Schema schema }
		}
	}
	Components struct{ Schemas map[string]schema }
}

func (d *description) resolve(s schema) schema {
	if s.Ref == "" {
		return s
	}
	return d.Components.Schemas[path.Base(s.Ref)]
}

// describedRoutes returns all routes, and the forms of the web UI.
func describedRoutes(t *testing.T) (all []probedRoute) {
	n := startNode(t, nil)
	defer n.stop()
	var d description
	if err := json.Unmarshal([]byte(wantAnswer(t, "", "GET", n.Addresses().HTTP+"/api/v1/openapi.json", 200)), &d); err != nil {
		t.Fatal(err)
	}
	ofAll := []input{{place: inQuery, name: "unknown"}, {place: inHeader, name: "User-Agent"}, {place: inHeader, name: "Authorization"}}
	for pattern, methods := range d.Paths {
		for method, op := range methods {
			r := probedRoute{method: strings.ToUpper(method), path: pattern, inputs: ofAll}
			for _, p := range op.Parameters {
				at := map[string]place{"path": inPath, "query": inQuery, "header": inHeader}[p.In]
				r = r.with(input{at, p.Name, p.Schema.jsonType(), p.Required || slices.Contains([]string{"receipt", "stay", "age"}, p.Name)})
			}
			if strings.HasPrefix(pattern, "/api/v1/") { // all ports have the same handlers
				op.Servers = op.Servers[:1]
			}
			for _, server := range op.Servers {
				if r.port = server.Description; op.RequestBody.Content == nil {
					all = append(all, r)
				}
				for media, body := range op.RequestBody.Content {
					all = append(all, d.withBody(r, media, d.resolve(body.Schema))...)
				}
			}
		}
	}
	page := probedRoute{port: "admin", method: "POST", path: "/actions/{kind}"}
	all = append(all, d.forEachKind(page.with(formFields("set.max-depth")...), inForm)...)
	page.path = "/users"
	all = append(all, page.with(formFields("verb", "name", "role", "login", "grants")...))
	slices.SortFunc(all, func(a, b probedRoute) int { return strings.Compare(a.String(), b.String()) })
	return all
}

// formFields returns some required fields, and one that no form has.
func formFields(names ...string) []input {
	all := []input{{place: inForm, name: "unknown"}}
	for _, name := range names {
		all = append(all, input{inForm, name, "string", true})
	}
	return all
}

func (d *description) withBody(r probedRoute, media string, body schema) []probedRoute {
	switch {
	case media == "application/x-www-form-urlencoded":
		r = r.with(formFields("user", "password", "next")...)
	case media != "application/json":
		r = r.with(input{asBody, "body", "string", !slices.ContainsFunc(r.inputs, func(in input) bool { return in.name == "receipt" })})
	case body.OneOf != nil:
		return d.forEachKind(r, inJSON)
	case body.Items != nil:
		r = r.with(d.resolve(*body.Items).fields(inJSON, []string{"kind", "topic"})...)
		r.takesList, r.kind = true, "pause-topic"
	case body.Properties == nil: // a policy
		for _, setting := range policy.Settings() {
			r = r.with(input{inJSON, setting.Name, "string", setting.Name == "max-depth"})
		}
	default:
		r = r.with(body.fields(inJSON, body.Required)...)
	}
	return []probedRoute{r}
}

// forEachKind returns a route for each kind of action.
func (d *description) forEachKind(r probedRoute, at place) (all []probedRoute) {
	for _, variant := range d.Components.Schemas["AnyAction"].OneOf {
		variant = d.resolve(variant)
		r.kind = variant.Properties["kind"].Const
		fields := variant.fields(at, variant.Required)
		if r.path == "/api/v1/actions" { // the other routes share its treatment of unused fields
			fields = d.Components.Schemas["Action"].fields(at, variant.Required)
		}
		all = append(all, r.with(fields...))
	}
	return all
}

// prober sends requests to a node as its admin.
type prober struct {
	node  testNode
	token string

	// examples counts the calls of example, and known holds the valid values of the last by name.
	examples int
	known    map[string]any
}

// example returns the required inputs of a valid request. Each change gets new names, and a topic with
// a waiting message and one in flight, so that it has something to do.
func (c *prober) example(t *testing.T, r probedRoute) inputValues {
	c.examples++
	if c.known == nil || (r.method != "GET" && !strings.HasSuffix(r.path, "/preview")) {
		c.known = c.exampleValues(t, r)
	}
	values := inputValues{}
	for _, in := range r.inputs {
		if in.required {
			values[in] = c.valueOf(in)
		}
	}
	return values
}

func (c *prober) exampleValues(t *testing.T, r probedRoute) map[string]any {
	at, name := c.node.Addresses().HTTP, fmt.Sprint("t", c.examples)
	isAbout := func(words ...string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(r.String(), word) })
	}
	var job api.ReceivedMessage
	if isAbout("-job", " /cancel", "/reschedule", "replay", "/messages") && c.examples == 1 {
		mustPost(t, c.token, at+"/policy/set?pattern=t*", `{"replace":"/id","retain":"1h"}`)
	}
	if !isAbout("drain", "create-topic", "/topic/create", "pub", "policy", "/receive") {
		mustPost(t, c.token, at+"/mpub?topic="+name, `{"id":"a"}`+"\n"+`{"id":"b"}`)
		job = receiveOne(t, c.token, at+"/receive?channel=c&topic="+name)
		testkit.Wait(t, "lookups to know the topic", func() bool { return r.port == "nsqd" || c.node.registry.Lookups.View().Topic(name) != nil })
	}
	if isAbout("delete-policy", "/policy/delete") {
		mustPost(t, c.token, at+"/policy/set?pattern="+name, `{"max-depth":"9"}`)
	}
	if isAbout("reschedule") {
		mustPost(t, c.token, at+"/postpone?delay=1m&receipt="+job.Receipt, "")
	}
	known := map[string]any{
		"kind": r.kind, "topic": name, "channel": "c", "to": name + "-aside", "pattern": name, "of": name, "name": name, "user": name,
		"hold": name, "backup": name, "client_id": name, "node": at, "nodes": "a", "id": job.ID, "ids": job.ID, "receipt": job.Receipt,
		"from": "start", "due": time.Now().Add(time.Minute).Format(time.RFC3339), "delay": "1s", "age": "1s", "timeout": "1m", "wait": "0s",
		"stay": true, "rate": 0, "scope": "local", "state": "waiting", "action": "pause", "opt": "log_level", "path": "info",
		"verb": "create", "role": "viewer", "login": "proxy", "hash": "", "grants": "view=" + name,
		"max-depth": "9", "set.max-depth": "9", "policy": map[string]string{"max-depth": "9"}, "unset": "retain",
		"policies": map[string]any{}, "topics": map[string][]string{name: {"c"}},
	}
	if isAbout("create") {
		known["channel"] = "new"
	}
	return known
}

// valueOf returns a valid value for an input, or else one of its type.
func (c *prober) valueOf(in input) any {
	value := cmp.Or(c.known[in.name], map[string]any{"integer": 1, "boolean": false}[in.jsonType], "x")
	if in.jsonType == "array" {
		return texts(value)
	}
	return value
}

// send returns the status and the body of the answer. It keeps no connection, which would keep the request.
func (c *prober) send(t *testing.T, r probedRoute, values inputValues) (int, string) {
	client := http.Client{
		Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testkit.Patience,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	answer, err := client.Do(c.request(t, r, values))
	if err != nil { // the node may hang up before it has read all
		return http.StatusBadRequest, err.Error()
	}
	defer answer.Body.Close()
	if strings.HasPrefix(answer.Header.Get("Content-Type"), "text/event-stream") {
		return answer.StatusCode, ""
	}
	text, _ := io.ReadAll(answer.Body)
	return answer.StatusCode, string(text)
}

func (c *prober) request(t *testing.T, r probedRoute, values inputValues) *http.Request {
	target, body := strings.ReplaceAll(r.path, "{kind}", r.kind), ""
	query, form, fields := url.Values{}, url.Values{}, map[string]any{}
	header := http.Header{"Authorization": {"Bearer " + c.token}}
	for in, value := range values {
		switch in.place {
		case inPath:
			target = strings.ReplaceAll(target, "{"+in.name+"}", texts(value)[0])
		case inQuery:
			query[in.name] = texts(value)
		case inForm:
			form[in.name] = texts(value)
		case inHeader:
			header.Set(in.name, texts(value)[0])
		case inJSON:
			fields[in.name] = value
		case asBody:
			body = texts(value)[0]
		}
	}
	switch object, _ := json.Marshal(fields); {
	case r.takesList:
		body = "[" + string(object) + "]"
	case len(fields) > 0:
		body = string(object)
	case len(form) > 0:
		body = unescaped(form)
		header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	ports := c.node.Addresses()
	at := map[string]string{"nsqd": ports.HTTP, "lookup": ports.LookupHTTP, "admin": ports.AdminHTTP}[r.port]
	req, err := http.NewRequestWithContext(t.Context(), r.method, "http://"+at+target+"?"+unescaped(query), strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header = header
	return req
}

// unescaped encodes arguments with few escapes, because a node copies the values that have one.
func unescaped(args url.Values) string {
	return strings.NewReplacer("%3A", ":", "%3D", "=").Replace(args.Encode())
}
