// Package bench implements "nsqmesh bench": scenarios that put load on any NSQ-compatible server and report rates, latencies and the
// server's CPU time per message.
//
// It implements protocol V2 itself, in batches and without an allocation per message, so that the client costs less than the server
// it measures. Each scenario has a file here and an entry in bench.go.
package bench
