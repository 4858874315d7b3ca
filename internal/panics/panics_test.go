package panics

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/fault"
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
