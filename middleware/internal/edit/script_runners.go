package edit

import (
	"context"
	"sync"

	"github.com/mqbridge/mqb/middleware/internal/script"
)

// sharedBytes is the memory that a script may use for several records at the same time.
const sharedBytes = 2 << 20

// runners bounds the memory of a script, however many partitions and CPUs run it. A record first gets sharedBytes.
// If the script fails, it runs again with max_bytes, for one record at a time. That is safe because it is pure.
type runners struct {
	small func() *script.Program // nil if its top level needs more
	large *script.Program
	idle  sync.Pool     // of small; only workers that compute hold a runner
	turn  chan struct{} // is full while large runs
}

func newRunners(c *scriptConfig) *runners {
	return &runners{large: c.program, turn: make(chan struct{}, 1), small: sync.OnceValue(func() *script.Program {
		program, _ := c.compile(min(sharedBytes, int64(c.MaxBytes)))
		return program
	})}
}

// take returns a runner for a batch, or nil.
func (r *runners) take() *script.Runner {
	runner, _ := r.idle.Get().(*script.Runner)
	if runner == nil && r.small() != nil {
		runner = r.small().NewRunner()
	}

	return runner
}

func (r *runners) release(runner *script.Runner) {
	if runner != nil {
		r.idle.Put(runner)
	}
}

// run passes the results for a message to use, which must copy them. runner comes from take.
func (r *runners) run(ctx context.Context, runner *script.Runner, in script.Message, use func([]script.Message) error) error {
	if runner != nil {
		if results, err := runner.Run(ctx, in); err == nil {
			return use(results)
		}
	}

	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}

	results, err := r.large.NewRunner().Run(ctx, in)
	if err != nil {
		return err
	}

	return use(results)
}
