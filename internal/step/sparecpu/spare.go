// Package sparecpu lets pure steps use the CPUs that a node has to spare.
//
// If all steps of a run are pure, it adds workers under load.
//
// Routes take turns. Each route can always run the pure steps of one batch. Further batches wait for a free CPU,
// which goes to the route that uses the fewest. Other steps and handlers run without turns.
package sparecpu

import "context"

type workerKey struct{}

// ForWorker returns the context in which a run opens the steps of a worker that it adds under load.
func ForWorker(ctx context.Context) context.Context { return context.WithValue(ctx, workerKey{}, true) }

// IsWorker reports whether ctx comes from ForWorker. Such a worker begins in the middle of the input,
// so it must leave the checks of the first records to the first worker.
func IsWorker(ctx context.Context) bool { return ctx.Value(workerKey{}) != nil }
