package openapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
)

// Port is an HTTP port with its routes.
type Port struct {
	Name string

	// Number is the default number of the port.
	Number int

	Operations []Operation
}

type object = map[string]any

// Document returns the OpenAPI document of ports. It fails for an operation that lacks a part, or shares its id or route with another.
func Document(ports []Port, types Types) ([]byte, error) {
	s := newSchemas(types)
	paths := map[string]object{}
	routeByID := map[string]string{}
	for _, port := range ports {
		for _, o := range port.Operations {
			path, method := strings.ReplaceAll(o.Path(), "...}", "}"), strings.ToLower(o.Method())
			if paths[path] == nil {
				paths[path] = object{}
			}
			entry, known := paths[path][method].(object)
			switch {
			case o.ID == "" || o.Summary == "" || o.Tag == "":
				return nil, fmt.Errorf("%s needs an id, a tag and a summary", o.Route)
			case known && entry["operationId"] != o.ID, !known && routeByID[o.ID] != "":
				return nil, fmt.Errorf("%s (%s) shares its route or its id with another operation", o.Route, o.ID)
			case !known:
				entry = s.operation(o)
			}
			setUnlessZero(entry, "x-rights", o.Rights)
			servers, _ := entry["servers"].([]object)
			entry["servers"] = append(servers, object{"url": fmt.Sprintf("http://127.0.0.1:%d", port.Number), "description": port.Name})
			paths[path][method] = entry
			routeByID[o.ID] = o.Route
		}
	}
	var chapters []object
	for _, tag := range tags {
		chapters = append(chapters, object{"name": tag})
	}
	text, err := json.MarshalIndent(object{
		"openapi":  "3.1.0",
		"info":     object{"title": "nsqmesh", "version": "1", "description": introduction},
		"tags":     chapters,
		"paths":    paths,
		"security": []object{{"token": []any{}}, {}},
		"components": object{
			"schemas":         s.all,
			"responses":       object{"Failure": object{"description": "An error", "content": s.content(failure{})}},
			"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}},
		},
	}, "", " ")
	return append(text, '\n'), cmp.Or(s.err, err)
}

var pathParameter = regexp.MustCompile(`\{(\w+)`)

// operation returns the OpenAPI object of a route, with its parameters, body and responses.
func (s *schemas) operation(o Operation) object {
	parameters := []object{}
	for _, m := range pathParameter.FindAllStringSubmatch(o.Path(), -1) {
		parameters = append(parameters, object{"name": m[1], "in": "path", "required": true, "schema": object{"type": "string"}})
	}
	for _, a := range o.Args {
		parameters = append(parameters, a.parameter())
	}
	entry := object{"operationId": o.ID, "tags": []Tag{o.Tag}, "summary": o.Summary, "parameters": parameters, "responses": s.responses(o)}
	setUnlessZero(entry, "description", o.Details)
	setUnlessZero(entry, "x-stock", o.Stock)
	if o.Body != nil {
		entry["requestBody"] = object{"required": true, "content": s.content(o.Body)}
	}
	return entry
}

func setUnlessZero[T comparable](o object, key string, value T) {
	var zero T
	if value != zero {
		o[key] = value
	}
}

// parameter returns the OpenAPI object of an argument.
func (a Arg) parameter() object {
	schema := object{"type": a.jsonType}
	if a.enum != nil {
		schema["enum"] = a.enum
	}
	if a.repeated {
		schema = object{"type": "array", "items": schema}
	}
	p := object{"name": a.name, "in": "query", "description": a.help, "schema": schema}
	if a.header {
		p["in"] = "header"
	}
	setUnlessZero(p, "required", a.required)
	return p
}

// responses returns a route's responses by status: its success, its own errors, and a default for all
// others.
func (s *schemas) responses(o Operation) object {
	const failureRef = "#/components/responses/Failure"
	status := cmp.Or(o.Status, http.StatusOK)
	success, headers := object{"description": http.StatusText(status)}, object{}
	if o.Answer != nil {
		success["content"] = s.content(o.Answer)
	}
	for _, h := range o.Headers {
		headers[h.name] = object{"description": h.help, "schema": object{"type": h.jsonType}}
	}
	if len(headers) > 0 {
		success["headers"] = headers
	}
	all := object{strconv.Itoa(status): success, "default": object{"$ref": failureRef}}
	for status, codes := range o.Errors {
		all[strconv.Itoa(status)] = object{"$ref": failureRef, "description": codes}
	}
	return all
}
