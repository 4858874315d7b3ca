package script

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"go.starlark.net/starlark"
)

// maxSpareBytes is the largest buffer that a runner keeps for the next record.
const maxSpareBytes = 64 << 10

// Runner runs a program for one worker.
type Runner struct {
	process *starlark.Function
	params  map[string]string
	meter   *meter
	results []Message
}

// NewRunner returns a runner with the limits of the program.
func (p *Program) NewRunner() *Runner { return p.NewRunnerWithin(p.limits.Bytes) }

// NewRunnerWithin returns a runner that may have fewer bytes for each record. If that's too few, the error is ErrBytes.
func (p *Program) NewRunnerWithin(bytes int64) *Runner {
	m := newMeter(Limits{Steps: p.limits.Steps, Bytes: min(bytes, p.limits.Bytes)})
	return &Runner{process: p.process, params: p.params, meter: m}
}

// Run returns what the script makes of a message. The results may refer to in, and are valid until the next call.
// An error is a verdict on the message, unless it is that of ctx.
func (r *Runner) Run(ctx context.Context, in Message) ([]Message, error) {
	r.reset()
	r.meter.begin(ctx)

	if r.meter.origins = nil; hasTypes(in.Table) {
		r.meter.origins = origins{}
	}

	given := &message{meter: r.meter, base: in, isInput: true}
	returned, err := starlark.Call(&r.meter.thread, r.process, starlark.Tuple{given}, nil)
	if err != nil {
		return nil, hideParams(r.meter.explain(err), r.params)
	}

	if err := r.collect(given, returned); err != nil {
		return nil, hideParams(lineError(cmp.Or(r.meter.returnLine, r.process.Position().Line), err), r.params)
	}

	return r.results, nil
}

func (r *Runner) reset() {
	clear(r.results)
	if r.results = r.results[:0]; cap(r.meter.scratch) > maxSpareBytes || cap(r.results)*fieldBytes > maxSpareBytes {
		r.results, r.meter.scratch = nil, nil
	}
}

// errNoResult keeps a forgotten return from dropping records.
var errNoResult = errors.New("process returned nothing (end it with return msg, or return [] to drop the message)")

// errSameResult keeps a loop that changes and appends one value from writing its last state several times.
var errSameResult = errors.New("is the same object as an earlier one (append msg.copy() or a new dict each time)")

func (r *Runner) collect(given *message, returned starlark.Value) error {
	switch returned := returned.(type) {
	case *starlark.List, starlark.Tuple:
		list, seen := returned.(starlark.Indexable), map[starlark.Value]bool{}
		for i := range list.Len() {
			if err := r.add(given, list.Index(i)); err != nil {
				return fmt.Errorf("result %d: %w", i+1, err)
			}

			if seen[list.Index(i)] = true; len(seen) <= i {
				return fmt.Errorf("result %d %w", i+1, errSameResult)
			}
		}

		return nil
	case starlark.NoneType:
		return errNoResult
	}

	return r.add(given, returned)
}

func (r *Runner) add(given *message, v starlark.Value) error {
	var source message
	switch v := v.(type) {
	case *message:
		source = *v
	case *dict:
		source = *given
		source.payload = v
	default:
		return fmt.Errorf("a result %w (for other payloads, set msg.payload or msg.text)", wrongType("a message or a dict", v))
	}

	result, err := source.result()
	if err != nil {
		return err
	}

	// The step copies each result, even if they share their bytes here.
	size := fieldBytes + len(result.Key)
	if source.payload == nil || view(result.Payload) == view(source.base.Payload) {
		size += min(len(r.results), 1) * len(result.Payload)
	}

	for _, field := range result.Meta {
		size += len(field.Name) + len(field.Value)
	}

	r.results = append(r.results, result)

	return r.meter.allocate(1, size)
}
