package lag

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

const (
	// tablesInterval is the shortest pause between two looks at the tables of a sync.
	tablesInterval = 3 * time.Second
	// tablesTimeout leaves time to measure the lag while the target hangs.
	tablesTimeout = lagTimeout / 2
)

// readSyncTables finds the tables of a sync that are partial or differ. Only the node of its partition does so,
// since the target may be a file there. On failure, the last result remains.
func (m *meter) readSyncTables(ctx context.Context, view View) error {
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

	view.SetTables(count > 0, differs)

	return nil
}
