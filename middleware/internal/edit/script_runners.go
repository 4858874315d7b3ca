package edit

import (
	"context"
	"errors"
	"sync"

	"github.com/mqbridge/mqb/middleware/internal/script"
)

// sharedBytes is the memory that a script may use for several records at the same time.
const sharedBytes = 2 << 20

// runners bounds the memory of a script, however many partitions and CPUs run it. A record first gets sharedBytes.
// If that's too little, it runs again with max_bytes, one record at a time. That is safe because a script is pure.
type runners struct {
	program *script.Program
	idle    sync.Pool     // only workers that compute hold a runner
	turn    chan struct{} // is full while a record has max_bytes
}

func newRunners(program *script.Program) *runners {
	return &runners{program: program, turn: make(chan struct{}, 1)}
}

// take returns a runner for a batch.
func (r *runners) take() *script.Runner {
	if runner, ok := r.idle.Get().(*script.Runner); ok {
		return runner
	}

	return r.program.NewRunnerWithin(sharedBytes)
}

func (r *runners) release(runner *script.Runner) { r.idle.Put(runner) }

// run passes the results for a message to use, which must copy them. runner comes from take.
func (r *runners) run(ctx context.Context, runner *script.Runner, in script.Message, use func([]script.Message) error) error {
	results, err := runner.Run(ctx, in)
	if errors.Is(err, script.ErrBytes) {
		select {
		case r.turn <- struct{}{}:
			defer func() { <-r.turn }()
		case <-ctx.Done():
			return ctx.Err()
		}

		results, err = r.program.NewRunner().Run(ctx, in)
	}

	if err != nil {
		return err
	}

	return use(results)
}
