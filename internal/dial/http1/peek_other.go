//go:build !linux && !darwin

package http1

type peekState struct{}

// Peek is not supported on this system, and reports nothing.
func (*Peeker) Peek() (hasData bool, err error) { return false, nil }

func (*peekState) receive(uintptr) {}
