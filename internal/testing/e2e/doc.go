// Package e2e holds the tests that run nsqmesh as its users do: with real processes, clients and signals.
package e2e
