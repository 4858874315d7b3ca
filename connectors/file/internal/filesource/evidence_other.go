//go:build !linux

package filesource

import "os"

func birthTime(*os.File) int64 { return 0 }
