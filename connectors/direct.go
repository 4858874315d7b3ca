package connectors

import "context"

// DirectWriter moves the rows of its route by itself (route.SinkCapabilities.Direct). It keeps position and
// fence in its own system, so the run only supervises it, and never reads from the route's Reader.
type DirectWriter interface {
	Writer
	// Run returns when ctx ends or something fails. With exit_on_empty, it returns nil when it has caught up.
	// It calls committed after each commit, from any goroutine: with the number of rows, and with a
	// position for people and for Backlogs, or "".
	Run(ctx context.Context, committed func(rows int64, position string)) error
}
