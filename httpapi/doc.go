// Package httpapi serves the HTTP APIs of a node: that of an nsqd and that of an nsqlookupd, on one
// small router.
//
// It owns routes, parameters and status codes; the JSON documents are in package api. It reads and
// changes the node through its options, stores nothing itself, and never listens. Each route has a
// description and declares the rights that it needs, and the node's access.Gate decides.
//
// # Files
//
// The name of a file begins with its subject:
//
//	server      the timeouts and the log of an http.Server, and referring clients to HTTPS
//	router      adding and listing routes, and turning a handler's result into a response
//	operations  the description of each route, for OpenAPI and the reference
//	params      reading and checking the parameters of a request
//	errors      the status and code for each error of the node
//	needs       the rights that a route requires, and refusing a request
//	hidden      leaving out the topics and dead letters that the sender may not see
//	change      routes that make a change, which is checked, executed and audited as one action
//	nsqd        the API of an nsqd: publishes, workers, topics, messages, drains and backups
//	stats       its /stats, as JSON, as text, and as the changes since a cursor
//	lookupd     the API of an nsqlookupd: lookups, /watch, members and raft
//	find        searching messages, on both APIs
//	policy      listing and changing policies, on both APIs
//	replay      replaying a channel, and reading retained messages
//	debug       Go's profiles
//
// To follow a request, read NewNsqd, router.route, router.respond and Nsqd.pub.
//
// This package is a part of the program and may change, except for the types that the API of
// cmd/server reaches.
package httpapi
