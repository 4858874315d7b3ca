//go:build !linux

package spill

import "os"

func isInMemory(string) bool { return false }

func extend(file *os.File, end, size int64) error { return file.Truncate(end + size) }
