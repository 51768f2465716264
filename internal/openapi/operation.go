// Package openapi describes HTTP routes. The routers of all ports take method and path from an Operation, so no route can lack its
// description. Document makes one OpenAPI document of them, which a test of package admin keeps in admin/openapi.json.
package openapi

import (
	"slices"
	"strings"
)

// Operation describes a route. One that several ports have is the same value on each.
type Operation struct {
	// ID is a unique name such as "publish", and Route a method and path such as "POST /pub". A part
	// of the path may be {name}, and its rest {name...}.
	ID, Route string

	Tag Tag

	// Stock is set if stock NSQ has the route too.
	Stock bool

	// AllowsPreview is set for a POST that may ignore preview=true, because it changes nothing itself.
	AllowsPreview bool

	Summary, Details string
	Args             []Arg

	// Body and Answer are a value of the type that is sent as JSON, a Media, an Either or a OneOf. Nil is no body.
	Body, Answer any

	// Status is the status of a success. Zero means 200.
	Status int

	// Headers lists the headers of a successful answer.
	Headers []Arg

	// Errors lists the route's own errors, without those that any route may have.
	Errors Errors

	// Rights describes the rights that the route needs. Its router fills this in.
	Rights string
}

// Method returns the HTTP method of the route.
func (o Operation) Method() string {
	method, _, _ := strings.Cut(o.Route, " ")
	return method
}

// Path returns the path of the route.
func (o Operation) Path() string {
	_, path, _ := strings.Cut(o.Route, " ")
	return path
}

// Takes reports whether the route has an argument.
func (o Operation) Takes(name string) bool {
	return slices.ContainsFunc(o.Args, func(a Arg) bool { return a.name == name })
}

// Like returns a copy of the operation for another route with the same arguments and answers.
func (o Operation) Like(id, route, summary string) Operation {
	o.ID, o.Route, o.Summary = id, route, summary
	return o
}

// Errors holds the codes of errors, with any explanation, by their status.
type Errors map[int]string

// Tag is a chapter of the reference.
type Tag string

// The chapters.
const (
	Publishing Tag = "Publish"
	Consuming  Tag = "Consume"
	Queues     Tag = "Topics and channels"
	Messages   Tag = "Messages"
	Policies   Tag = "Policies"
	Lookups    Tag = "Lookups"
	Node       Tag = "One node"
	Members    Tag = "Members"
	Mesh       Tag = "The whole mesh"
	Nsqadmin   Tag = "The API of nsqadmin"
	Debugging  Tag = "Debugging"
	Internal   Tag = "For nodes and commands only"
)

var tags = []Tag{Publishing, Consuming, Queues, Messages, Policies, Lookups, Node, Members, Mesh, Nsqadmin, Debugging, Internal}

// Arg is an argument in the query, or a header.
type Arg struct {
	name, help, jsonType string

	// enum lists the allowed values. It is nil if any will do.
	enum []string

	required, repeated, header bool
}

// Text returns an argument that is any text, or one of some words.
func Text(name, help string, words ...string) Arg {
	return Arg{name: name, help: help, jsonType: "string", enum: words}
}

// Number returns an argument that is a whole number.
func Number(name, help string) Arg { return Arg{name: name, help: help, jsonType: "integer"} }

// Switch returns an argument that is true or false.
func Switch(name, help string) Arg { return Arg{name: name, help: help, jsonType: "boolean"} }

// Header returns a header.
func Header(name, help string) Arg {
	return Arg{name: name, help: help, jsonType: "string", header: true}
}

// Required returns the argument as one that must be given.
func (a Arg) Required() Arg {
	a.required = true
	return a
}

// Repeated returns the argument as one that may be given several times.
func (a Arg) Repeated() Arg {
	a.repeated = true
	return a
}

// Media is a body that is not one JSON value. Of has the type of its events, lines or fields, if it has any.
type Media struct {
	Type string
	Of   any
}

// Bodies without a structure.
var (
	PlainText = Media{Type: "text/plain"}
	Bytes     = Media{Type: "application/octet-stream"}
	Anything  = Media{Type: "*/*"}
)

// Either lists bodies of different media types.
type Either []any

// OneOf is a struct whose Field says which of its other fields count.
type OneOf struct {
	Of       any
	Field    string
	Variants []Variant
}

// Variant is one value of that field. Required and Optional are names of fields, with spaces between them.
type Variant struct{ Value, Required, Optional, Help string }
