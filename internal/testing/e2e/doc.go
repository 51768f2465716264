// Package e2e holds the tests that run nsqmesh as its users do: with real processes, clients and signals.
//
// This package is a part of the program and may change.
package e2e
