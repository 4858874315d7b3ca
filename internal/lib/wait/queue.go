package wait

import (
	"context"
	"sync"
	"time"
)

// Queue gives turns to a number of callers at a time, in the order of their arrival. A turn ends by itself after a
// while, so that callers which hang don't hold up the others. Safe for concurrent use.
type Queue struct {
	turns   chan struct{}
	longest time.Duration
}

// NewQueue returns a queue with this many turns, none of which lasts longer than longest.
func NewQueue(turns int, longest time.Duration) *Queue {
	return &Queue{turns: make(chan struct{}, turns), longest: longest}
}

// Turn waits for a turn, or returns the context's error. end may be called several times.
func (q *Queue) Turn(ctx context.Context) (end func(), err error) {
	if err := Send(ctx, q.turns, struct{}{}); err != nil {
		return nil, err
	}

	free := sync.OnceFunc(func() { <-q.turns })
	timer := time.AfterFunc(q.longest, free)
	return func() {
		timer.Stop()
		free()
	}, nil
}
