// Package httpapi serves the HTTP APIs of a node: that of an nsqd and that of an nsqlookupd, on one small router.
//
// It owns routes, parameters and status codes; the JSON documents are in package api. It reads and changes the node through small
// interfaces that it declares and package node satisfies, and keeps no state of its own. It never listens. Each route has a
// description (operations_*.go) and declares the rights that it needs (needs.go), and the node's access.Gate decides.
//
// This package is a part of the program and may change, except for the types that the API of cmd/server reaches.
package httpapi
