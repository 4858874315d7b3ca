//go:build !unix

package resources

import "time"

func processTime() time.Duration { return 0 }
