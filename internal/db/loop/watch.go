package loop

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/rows/deleteguard"
)

// Watcher is an Output that learns its tables from the records.
type Watcher interface {
	// LoopWatch returns nil if the table is fixed.
	LoopWatch() *Watch
}

// Watch repeats Checker.Check for each new table of a Watcher. It is safe for concurrent use.
type Watch struct{ checker atomic.Pointer[Checker] }

// CheckTable checks the output of one table, logs a warning, and sets the Capture in limits. The caller must not
// hold a connection.
func (w *Watch) CheckTable(ctx context.Context, table Output, limits *deleteguard.Output, log *slog.Logger) error {
	checker := w.checker.Load()
	if checker == nil {
		return nil // the input captures no tables
	}

	result, err := checker.Check(ctx, table)
	result.Log(ctx, log)
	limits.Capture = result.Capture

	return err
}
