package panics

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Hazard: a panic with an error as its value gets the class of that error, and passes for a lost partition.
func TestAPanicIsABugWithItsStack(t *testing.T) {
	err := Guard(func() error { panic(fault.ErrFenced) })()

	bug, ok := errors.AsType[*PanicError](err)
	if !ok || fault.Classify(err) != fault.ClassBug || !strings.Contains(string(bug.Stack), "panics_test.go") || err.Error() != "panic: checkpoint: fenced" {
		t.Errorf("got %v of class %s", err, fault.Classify(err))
	}
}

func TestGuardKeepsAnError(t *testing.T) {
	if err := Guard(func() error { return fault.ErrFenced })(); !errors.Is(err, fault.ErrFenced) {
		t.Errorf("got %v", err)
	}
}

// Hazard: a connector takes the panic of its goroutine for a mistake in the route, or for a lost connection.
func TestAWrappedPanicIsStillABug(t *testing.T) {
	err := &fault.Error{Class: fault.ClassPermanent, Err: Guard(func() error { panic("a bug") })()}
	if class := fault.Classify(err); class != fault.ClassBug {
		t.Errorf("the class is %s", class)
	}
}

func tripInGroup() error { panic("a bug") }

func TestAGroupCancelsItsWorkAndContinuesAPanicInWait(t *testing.T) {
	group, ctx := WithContext(t.Context())
	group.Go(tripInGroup)
	group.Go(func() error { <-ctx.Done(); return ctx.Err() })

	err := Guard(func() error { _ = group.Wait(); return nil })()
	if err == nil || err.Error() != "panic: a bug" || !strings.Contains(Stack(err), "tripInGroup") {
		t.Errorf("got %v with the stack %s", err, Stack(err))
	}
}

func TestAGroupKeepsAnError(t *testing.T) {
	var group Group
	group.Go(func() error { return fault.ErrFenced })
	if err := group.Wait(); !errors.Is(err, fault.ErrFenced) {
		t.Errorf("got %v", err)
	}
}
