//go:build !linux

package durable

import "os"

// StartWriteback does nothing: only Linux has such a call.
func StartWriteback(*os.File, int64, int64) {}
