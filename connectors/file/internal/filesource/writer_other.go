//go:build !linux

package filesource

import "os"

func findWriter(*os.File, string) Writer { return WriterUnknown }

func watchFolder(string) {}
