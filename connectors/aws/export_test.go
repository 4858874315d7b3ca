//go:build servers

package aws

import "time"

// SetSilence shortens the time for which a request may make no progress.
func SetSilence(config any, limit time.Duration) { config.(*Config).silence = limit }
