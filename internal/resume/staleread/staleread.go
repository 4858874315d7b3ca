// Package staleread lets a caller accept an old checkpoint record.
//
// A server that doesn't know of its successor still answers reads. So a store has to prove that its answer is current,
// which may take a write. A caller can spare that cost if it only shows the record, or if a Swap checks it afterwards.
package staleread

import "context"

type allowedKey struct{}

// Allow returns a context in which Load and List of a checkpoint store may return an earlier state.
// It has no effect on Swap.
func Allow(ctx context.Context) context.Context { return context.WithValue(ctx, allowedKey{}, true) }

// IsAllowed reports whether a context comes from Allow.
func IsAllowed(ctx context.Context) bool { return ctx.Value(allowedKey{}) != nil }
