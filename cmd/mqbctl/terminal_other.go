//go:build !linux

package main

import (
	"io"
	"os"
)

// readKeys does nothing on this system; an interrupt ends a live view.
func readKeys(*os.File, func(byte)) (restore func()) { return func() {} }

func windowSize(io.Writer) (rows, cols int) { return 0, 0 }
