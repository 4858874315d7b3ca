//go:build !linux

package cli

import (
	"io"
	"os"
)

// ReadKeys does nothing on this system; an interrupt ends a live view.
func ReadKeys(*os.File, func(byte)) (restore func()) { return func() {} }

// WindowSize is unknown on this system.
func WindowSize(io.Writer) (rows, cols int) { return 0, 0 }
