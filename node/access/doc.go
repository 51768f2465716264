// Package access knows who asks, and whether she may.
//
// A Principal is a user of the users file or of the mesh (roster.go), known by a token, a password, a certificate or a trusted proxy,
// or a client that an authorization server vouches for (servers.go). Every entry point of a node states what a request requires as a Need,
// and asks the node's one Gate (gate.go), which counts and logs refusals.
//
// Only the node that has the client's connection asks. Members of a mesh trust each other, so relays, forwarded publishes and dead
// letters are not checked again.
//
// This package is a part of the program and may change.
package access
