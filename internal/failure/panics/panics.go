// Package panics turns a panic into an error, so that it ends the runs that depend on the work, and not the process.
//
// A goroutine that works for runs passes its panic to them. A panic in a driver, the coordinator or the scheduler
// ends the process.
package panics

import (
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

// PanicError is a panic that has been recovered. Its value may quote a record, like the error of a connector
// (invariant 14). The stack is for the log, so it isn't part of the text.
type PanicError struct {
	Value any
	Stack []byte
}

func (e *PanicError) Error() string { return fmt.Sprintf("panic: %v", e.Value) }

// Is keeps the class of a panic, even if a connector wraps it like an error of its server.
func (e *PanicError) Is(target error) bool { return target == fault.ErrPanic }

// Recover stops a panic, and gives fail an error of class bug. It only works if it is deferred directly:
//
//	defer panics.Recover(fetcher.endReaders)
//
// A panic ends the process unless its own goroutine recovers it. So a goroutine that works for runs begins with
// this line, and its fail ends those runs.
func Recover(fail func(error)) {
	value := recover()
	if value == nil {
		return
	}

	panicked, isContinued := value.(*PanicError) // see Continue
	if !isContinued {
		panicked = &PanicError{Value: value, Stack: debug.Stack()}
	}

	fail(&fault.Error{Class: fault.ClassBug, Err: panicked})
}

// Guard returns a function that calls work, and returns its panic as an error of class bug:
//
//	go func() { result <- panics.Guard(upload)() }()
func Guard(work func() error) func() error {
	return func() (err error) {
		defer Recover(func(bug error) { err = bug })

		return work()
	}
}

// Continue panics again if err is the panic of another goroutine. Recover keeps the first stack.
func Continue(err error) {
	if panicked, ok := errors.AsType[*PanicError](err); ok {
		panic(panicked)
	}
}

// Stack returns the stack of the panic in err, or "".
func Stack(err error) string {
	if panicked, ok := errors.AsType[*PanicError](err); ok {
		return string(panicked.Stack)
	}

	return ""
}
