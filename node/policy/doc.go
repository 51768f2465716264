// Package policy defines the policies of topics and channels: their settings (setting.go, value.go, delivery.go, turns.go), which of them apply
// (pattern.go, rules.go, deadletter.go, inherit.go), and how users change them (change.go, judge.go, cycles.go, promise.go), also from a file
// (portable.go, steps.go). An Index keeps that quick among thousands (index.go, related.go), and a
// resolver where hundreds of rules depend on each other (resolver.go).
// The package only reads and combines them; node/queue and node enforce the result.
//
// This package is a part of the program and may change, except for the types that the API of cmd/server reaches.
package policy
