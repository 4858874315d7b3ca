package actors

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

// CausePartial is the kind of cause that a running sync reports while it can't follow all changes of a table.
const CausePartial = "partial"

const (
	// tablesInterval is the shortest pause between two looks at the tables of a sync.
	tablesInterval = 3 * time.Second
	// tablesTimeout leaves time to measure the lag while the target hangs.
	tablesTimeout = lagTimeout / 2
)

// countPartialTables counts the tables of a sync whose log lacks changes. Only the node of its partition does so,
// since the target may be a file there. On failure, the last count remains.
func (m *lagMeter) countPartialTables(ctx context.Context, view *partitionView) error {
	reporter, ok := connectors.As[connectors.SyncReporter](m.source)
	began := time.Now()
	if !ok || view == nil || began.Before(m.tablesDue) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, tablesTimeout)
	defer cancel()

	progress, err := reporter.SyncProgress(ctx)
	m.tablesDue = began.Add(max(tablesInterval, 10*time.Since(began))) // the state grows with the number of tables
	if err != nil {
		return err
	}

	count := 0
	for _, table := range progress.Tables {
		if table.Unlogged != "" {
			count++
		}
	}

	m.mu.Lock()
	m.input.PartialTables = &count
	m.mu.Unlock()

	if isPartial := count > 0; view.isPartial.Swap(isPartial) != isPartial {
		view.node.changed.Notify()
	}

	return nil
}
