package actors

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

// CausePartial is the kind of cause that a running sync reports while it can't follow all changes of a table.
const CausePartial = "partial"

// CauseDiffers is the kind of cause that a running sync reports after its audit has found a difference.
const CauseDiffers = "differs"

const (
	// tablesInterval is the shortest pause between two looks at the tables of a sync.
	tablesInterval = 3 * time.Second
	// tablesTimeout leaves time to measure the lag while the target hangs.
	tablesTimeout = lagTimeout / 2
)

// readSyncTables finds the tables of a sync that are partial or differ. Only the node of its partition does so,
// since the target may be a file there. On failure, the last result remains.
func (m *lagMeter) readSyncTables(ctx context.Context, view *partitionView) error {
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

	count, differs := 0, false
	for _, table := range progress.Tables {
		differs = differs || table.Audit != nil && table.Audit.Difference != ""
		if table.Unlogged != "" {
			count++
		}
	}

	m.mu.Lock()
	m.input.PartialTables, m.input.Sync = &count, &progress
	m.mu.Unlock()

	if view.differs.Swap(differs) != differs {
		view.node.changed.Notify()
	}

	if isPartial := count > 0; view.isPartial.Swap(isPartial) != isPartial {
		view.node.changed.Notify()
	}

	return nil
}
