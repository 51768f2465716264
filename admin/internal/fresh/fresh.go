// Package fresh lets a page ask package admin for an answer that comes from no cache.
package fresh

import "context"

type key struct{}

// Ask marks the context of a read on which a change will build.
func Ask(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// IsAsked reports whether Ask has marked a context.
func IsAsked(ctx context.Context) bool { return ctx.Value(key{}) != nil }
