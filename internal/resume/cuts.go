package resume

import (
	"context"
	"sync"
)

// CutQueue has the cuts that the outputs of one run have delayed, until the input has had the chance to report a gap.
//
// An output discards what it has after the position, because the input will send that again. But the position may
// come from a restored store, and the input may no longer have those records. Then the output has the only copy.
type CutQueue struct {
	wasSet bool

	mu     sync.Mutex
	cuts   []func() error
	hasRun bool
}

type queueKey struct{}

// DelayCuts returns the context in which to open outputs. Call Run before the first write.
func DelayCuts(ctx context.Context, wasSet bool) (context.Context, *CutQueue) {
	q := &CutQueue{wasSet: wasSet}
	return context.WithValue(ctx, queueKey{}, q), q
}

// WasSet reports whether an operator has set the position. The input may then skip the records after the committed state.
func WasSet(ctx context.Context) bool {
	q, ok := ctx.Value(queueKey{}).(*CutQueue)
	return ok && q.wasSet
}

// Cut adds cut to the queue of ctx. Without a queue that still waits, it calls cut at once.
func Cut(ctx context.Context, cut func() error) error {
	if q, ok := ctx.Value(queueKey{}).(*CutQueue); ok && q.add(cut) {
		return nil
	}

	return cut()
}

func (q *CutQueue) add(cut func() error) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	if !q.hasRun {
		q.cuts = append(q.cuts, cut)
	}

	return !q.hasRun
}

// Run makes the cuts, and stops at the first error.
func (q *CutQueue) Run() error {
	q.mu.Lock()
	cuts := q.cuts
	q.cuts, q.hasRun = nil, true
	q.mu.Unlock()

	for _, cut := range cuts {
		if err := cut(); err != nil {
			return err
		}
	}

	return nil
}
