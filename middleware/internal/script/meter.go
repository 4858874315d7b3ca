package script

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.starlark.net/starlark"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// What the meter counts. A value that outlives its statement is in a list, a dict or a function. So an
// item includes the room for a small value, and only larger ones are counted when they are made.
const (
	itemBytes    = 64
	fieldBytes   = 128
	bytesPerStep = 1024 // of a text that is only searched or compared

	ticksPerStep  = 10 // the library counts this much for a call or a turn of a loop
	stepsPerCheck = 200
	maxCalls      = 3000
)

const meterKey = "meter"

// ErrBytes is the cause of the error of a script that has reached Limits.Bytes.
var ErrBytes = errors.New("look for a value that keeps growing, or raise max_bytes")

var errTooDeep = fmt.Errorf("a value contains itself, or has more than %d levels", jsontext.MaxDepth)

// meter is a thread with its limits. It counts only what the script does, so each node reaches the same verdict.
type meter struct {
	thread    starlark.Thread
	limits    Limits
	ctx       context.Context
	bytesLeft int64
	stopped   error  // why the thread was canceled
	scratch   []byte // of encode
	// returnLine is that of the last return of process.
	returnLine int32

	origins origins // nil unless the input has types
}

func newMeter(limits Limits) *meter {
	m := &meter{limits: limits}
	m.thread.SetLocal(meterKey, m)
	m.thread.OnMaxSteps = func(*starlark.Thread) { m.check() }

	return m
}

func meterOf(thread *starlark.Thread) *meter { return thread.Local(meterKey).(*meter) }

func (m *meter) begin(ctx context.Context) {
	m.ctx, m.bytesLeft, m.stopped, m.returnLine = ctx, m.limits.Bytes, nil, 0
	m.thread.Steps = 0
	m.thread.Uncancel()
	m.scheduleCheck()
}

func (m *meter) scheduleCheck() {
	m.thread.SetMaxExecutionSteps(min(m.thread.Steps+stepsPerCheck*ticksPerStep, uint64(m.limits.Steps)*ticksPerStep+1))
}

func (m *meter) check() {
	if m.stopped = m.ctx.Err(); m.stopped == nil {
		m.stopped = m.work(0)
	}

	if m.stopped == nil && m.thread.CallStackDepth() > maxCalls {
		m.stopped = fmt.Errorf("more than %d calls are inside each other (end the recursion, or use a loop)", maxCalls)
	}

	if m.stopped != nil {
		m.thread.Cancel("stopped")
	}

	m.scheduleCheck()
}

// work counts steps.
func (m *meter) work(steps int) error {
	if m.thread.Steps += uint64(steps) * ticksPerStep; m.thread.Steps > uint64(m.limits.Steps)*ticksPerStep {
		return fmt.Errorf("the script needs more than %d steps (look for a loop without end, or raise max_steps)", m.limits.Steps)
	}

	return nil
}

// reserve checks that count values of a size would fit, without counting them.
func (m *meter) reserve(count, size int) error {
	if size > 0 && int64(count) > m.bytesLeft/int64(size) {
		return fmt.Errorf("the script needs more than %s (%w)", wording.Size(m.limits.Bytes), ErrBytes)
	}

	return nil
}

// allocate counts values that are about to be made.
func (m *meter) allocate(count, size int) error {
	if err := m.reserve(count, size); err != nil {
		return err
	}

	m.bytesLeft -= int64(count) * int64(size)

	return nil
}

// hold counts a value that the library has made, without the values inside it.
func (m *meter) hold(v starlark.Value) (starlark.Value, error) {
	switch v := v.(type) {
	case starlark.String:
		return v, m.allocate(len(v), 1)
	case *starlark.List, starlark.Tuple:
		return v, m.allocate(1+starlark.Len(v), itemBytes)
	case *starlark.Function:
		return v, m.allocate(2+v.NumFreeVars()+v.NumParams(), itemBytes)
	case starlark.Int:
		return m.holdInteger(v)
	}

	return v, nil
}

// items returns the items of a list, a dict, a range or the like in a new slice.
func (m *meter) items(v starlark.Value) ([]starlark.Value, error) {
	iterator := starlark.Iterate(v)
	if iterator == nil {
		return nil, wrongType("a list", v)
	}

	defer iterator.Done()

	length := max(0, starlark.Len(v))
	if err := m.reserve(length, itemBytes); err != nil {
		return nil, err
	}

	items := make([]starlark.Value, 0, length)
	for item := starlark.Value(nil); iterator.Next(&item); items = append(items, item) {
		if err := m.allocate(1, itemBytes); err != nil {
			return nil, err
		}
	}

	return items, m.allocate(1, itemBytes)
}

// measure returns about the size of a copy of v. A value that occurs twice counts twice.
func (m *meter) measure(v starlark.Value, depth int) (size int, err error) {
	if depth > jsontext.MaxDepth {
		return 0, errTooDeep
	}

	size, err = itemBytes, m.work(1)
	add := func(part starlark.Value) {
		if part != nil && err == nil {
			var partSize int
			partSize, err = m.measure(part, depth+1)
			size += partSize
		}
	}

	switch v := v.(type) {
	case starlark.String:
		size += len(v)
	case starlark.Int, *number:
		size += digitsOf(v)
	case *starlark.List, starlark.Tuple:
		for i, list := 0, v.(starlark.Indexable); i < list.Len() && err == nil; i++ {
			add(list.Index(i))
		}
	case *set:
		add(v.members)
	case *dict:
		walkErr := v.each(func(key, value starlark.Value) error {
			add(key)
			add(value)

			return err
		})

		return size, walkErr
	case *starlark.Function:
		for i := range v.NumParams() {
			add(v.ParamDefault(i))
		}

		for i := range v.NumFreeVars() {
			_, value := v.FreeVar(i)
			add(value)
		}

	case starlark.Iterable: // such as codepoints(), which prints its text
		size += len(v.String())
		err = cmp.Or(err, m.allocate(size, 1))
	}

	return size, err
}

// explain returns the error of a run with the line of the script.
func (m *meter) explain(err error) error {
	failure, ok := errors.AsType[*starlark.EvalError](err)
	if !ok {
		return err
	}

	cause := failure.Unwrap()
	if m.stopped != nil {
		cause = m.stopped
	}

	if ended := m.ctx.Err(); ended != nil && errors.Is(cause, ended) {
		return ended
	}

	for _, frame := range slices.Backward(failure.CallStack) {
		if frame.Pos.Filename() == fileName && frame.Pos.Line > 0 {
			return lineError(frame.Pos.Line, withAdvice(cause))
		}
	}

	return cause
}
